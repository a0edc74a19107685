import ApusBase
import EtcdAPI
import RaftActor
import StoreActor

/// Callers whose rights, or tokens, this member has yet to find out.
extension Services {
  /// Refuses callers who may not make this call, whatever it asks for.
  func admit(_ call: Call) throws {
    switch call.method.properties.permission {
    case .anybody, .keys, .whenApplied, .afterValidation: break
    case .user: try pipeline.callers.requireUser(call)
    case .root: try pipeline.callers.requireRoot(call)
    case .tightenedToUser: try pipeline.legacyCalls.admit(call)
    case .tightenedToRoot: try pipeline.legacyCalls.admit(call, needsRoot: true)
    }
  }

  /// A member that lags still accepts a token that has been revoked. It catches up before a call with
  /// which that token would have a lasting effect. A snapshot stays possible without a quorum.
  func needsNewestUsers(_ call: Call) -> Bool {
    guard call.showsToken, !call.hasCaughtUp else { return false }
    return call.method == .snapshot ? pipeline.member.leader != 0 : call.method.changesAccess
  }

  /// Refuses a request, but only when this member has caught up with its cluster: the entry that would let it in may be
  /// committed, and known to the client, before it is applied here.
  func refuse(_ call: Call, _ message: UnsafeRawBufferPointer, _ error: EtcdError) {
    guard call.hasCaughtUp else { return park(call, message) }
    guard call.method == .watch else { return call.fail(error) }
    // The stream goes on without this watcher.
    watch.refuse(call, Bytes(message), error)
  }

  private func park(_ call: Call, _ message: UnsafeRawBufferPointer) {
    call.isParked = true
    let message = Bytes(message)
    call.remember(message)
    call.begin(.catchUp)
    pipeline.reads.read(.nothing, .linearizable) { outcome in
      guard !call.isOver else { return }
      if case .failure(let error) = outcome, call.showsToken, call.method.changesAccess {
        return call.fail(error)
      }
      self.pipeline.member.refreshStatus()
      call.begin(.serve)
      call.hasCaughtUp = true
      call.isParked = false
      message.withUnsafeBytes { self.serve(call, $0) }
      self.serveBehind(call)
    }
  }

  /// Serves what has arrived on a stream behind a parked request.
  func serveBehind(_ call: Call) {
    for message in exchange(&call.behindParked, with: []) where !call.isOver {
      if call.isParked {
        call.behindParked.append(message)
      } else {
        message.withUnsafeBytes { serve(call, $0) }
      }
    }
    if call.hasClientFinished, !call.isParked, !call.isOver { call.observer?.clientFinished() }
  }
}
