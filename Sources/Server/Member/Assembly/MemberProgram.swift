import ApusActors
import ApusBase
import ApusBootstrap
public import ApusConfiguration
public import ApusObservability
import ApusStorage
import Glibc
import StoreActor

/// The process that runs a member: sets up logging, reports fatal errors and chooses the exit code.
public enum MemberProgram {
  /// Runs a member until it stops, and returns the exit code. If a signal stopped it, the process
  /// terminates by that signal instead.
  public static func run(_ configuration: MemberConfiguration, _ records: [LogRecord]) -> Int32 {
    let log: EtcdLogger
    do throws(LogSinkError) {
      log = EtcdLogger(sink: try LogSink(configuration.logging))
    } catch {
      EtcdLogger(sink: .standardError()).fatal("cannot open the log", ("error", error.description))
      return 1
    }
    defer { log.sink.flush() }
    log.write(records)
    ProcessRestart.prepare()
    DescriptorLimit.raise()
    if let reason = resourceProblem(configuration) {
      log.fatal("the member cannot start", ("error", reason))
      return 1
    }
    MappedFaults.onUnguardedFault { FatalExit(log: log).end($0) }
    let restart = ProcessRestart.reason
    do {
      try LongJobLog.start(log)
      let signal =
        if case .standby(let damage) = restart {
          try DamageStandby(damage, configuration, log: log).run()
        } else {
          try MemberProcess(configuration: configuration, log: log).run(after: restart)
        }
      guard signal == 0 else { return end(bySignal: signal, log) }
      MemberProcessHost(configuration: configuration, log: log).rejoin(.removed)
      return 0
    } catch is StartPlanner.Removed {
      log.warn(
        "the member has been permanently removed from the cluster, and ends",
        ("advice", "to let it join again, run member add and then start it"))
      // systemd counts an exit before this as a failure, and would restart the unit.
      ServiceManager.current?.notify("READY=1")
      return 0
    } catch {
      let advice = (error as? SystemCallError)?.errno == EIO ? "; check the device" : ""
      log.fatal("the member cannot start", ("error", "\(error)\(advice)"))
      return 1
    }
  }

  /// The file descriptors that a member needs in addition to those of its clients.
  static let descriptorsReserved = 150

  private static func resourceProblem(_ configuration: MemberConfiguration) -> String? {
    if let limit = DescriptorLimit.current, limit <= UInt64(descriptorsReserved) {
      return "file descriptor limit of etcd process is too low; please set higher (ulimit -n, or "
        + "LimitNOFILE in the unit): it is \(limit), and \(descriptorsReserved) are taken "
        + "for the member itself"
    }
    // Pages are locked as they come into use: the store's file is mapped far beyond its size.
    let locked = MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT
    if configuration.memoryLock, mlockall(Int32(locked)) != 0 {
      return "--memory-mlock: the memory cannot be locked: \(String(cString: strerror(errno))). "
        + "Raise the limit (ulimit -l unlimited, or LimitMEMLOCK=infinity in the unit), or leave the "
        + "flag out"
    }
    return nil
  }

  /// Raises the signal again, so that the parent sees from the exit status that the member was
  /// asked to stop. A container's PID 1 cannot be killed that way, so it exits with 0.
  static func end(bySignal number: Int32, _ log: EtcdLogger) -> Int32 {
    guard getpid() != 1 else { return 0 }
    log.sink.flush()
    signal(number, SIG_DFL)
    raise(number)
    return 128 + number
  }
}
