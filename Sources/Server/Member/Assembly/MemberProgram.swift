import ApusActors
import ApusBase
import ApusBootstrap
public import ApusConfiguration
import ApusIntegrity
public import ApusObservability
import ApusStorage
import Glibc
import StoreActor

/// The process around a member: logging, the exit code, the last words.
public enum MemberProgram {
  /// Runs a member to its end and returns the exit code. Ends by the signal that it was stopped with.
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
    DescriptorLimit.raise()
    // A file at its limit (ulimit -f) is an error of the write, which is seen to.
    signal(SIGXFSZ, SIG_IGN)
    if let reason = resourceProblem(configuration) {
      log.fatal("the member cannot start", ("error", reason))
      return 1
    }
    MappedFaults.onUnguardedFault { FatalExit(log: log).end($0) }
    let process = MemberProcess(configuration: configuration, log: log)
    do {
      let signal =
        if let damage = DamageStandby.takeDamage() {
          try DamageStandby(configuration: process.configuration, log: log, damage: damage).run()
        } else {
          try process.run()
        }
      guard signal == 0 else { return end(bySignal: signal, log) }
      MemberProcessHost(configuration: configuration, log: log).rejoin(.removed)
      return 0
    } catch {
      if let damage = Damage(atStart: error, process.configuration) {
        FatalExit(log: log).end(damage)
      }
      log.fatal("the member cannot start", ("error", "\(error)"))
      return 1
    }
  }

  /// Descriptors that a member needs beside those of its clients.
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

  /// Parents tell by the status that the member was told to stop. As first process of a container
  /// there is no such death: 0 says as much.
  static func end(bySignal number: Int32, _ log: EtcdLogger) -> Int32 {
    guard getpid() != 1 else { return 0 }
    log.sink.flush()
    signal(number, SIG_DFL)
    raise(number)
    return 128 + number
  }
}
