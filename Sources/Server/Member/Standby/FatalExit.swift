import ApusBootstrap
import ApusIntegrity
import ApusObservability
import ApusStorage
import Glibc

/// Ends a process at once, because it could otherwise acknowledge or serve wrong data.
struct FatalExit: Sendable {
  let log: EtcdLogger

  func end(_ reason: String) -> Never {
    log.fatal("the member stops", ("error", reason))
    _exit(1)
  }
}

extension FatalExit {
  /// Damage leads to the standby; any other failure of the store ends the process.
  func end(_ error: BackendError) -> Never {
    if error.isLoss { end(Damage(error)) }
    end("\(error)")
  }

  /// Damage shows on any thread, in the middle of any operation, so there is no orderly shutdown.
  func end(_ damage: Damage) -> Never {
    log.error(
      "the \(damage.summary); the member stops serving", ("error", damage.reason))
    log.sink.flush()
    ProcessRestart.execute(because: .standby(damage))
    end(damage.reason)
  }
}
