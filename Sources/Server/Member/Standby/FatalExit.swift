import ApusIntegrity
import ApusObservability
import ApusStorage
import Glibc

/// The end of a process that must not go on: what it would do next could be a lie.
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

  func end(_ damage: Damage) -> Never {
    log.error(
      "the \(damage.summary); the member stops serving", ("error", damage.reason))
    log.sink.flush()
    DamageStandby.enter(because: damage)
    end(damage.reason)
  }
}
