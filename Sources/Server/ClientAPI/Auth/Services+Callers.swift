import ApusBase
import EtcdAPI
import RaftActor
import StoreActor

extension APIMethod {
  enum RequiredRight {
    case none
    /// Anybody whose name is known.
    case user
    case root
    /// Older etcd releases require nothing; see ``LegacyCallGuard``.
    case tightened(needsRoot: Bool)
  }

  /// What a caller must be before the request is looked at. Rights to keys are asked where they are
  /// read or written, and changes of users and roles where they are applied.
  var requiredRight: RequiredRight {
    switch self {
    case .compact, .moveLeader, .downgrade: .tightened(needsRoot: true)
    case .memberList, .status, .leaseRevoke, .leaseTimeToLive, .leaseLeases:
      .tightened(needsRoot: false)
    case .memberRemove, .memberUpdate, .memberPromote, .defragment, .hash, .hashKV, .snapshot,
      .backupControl:
      .root
    case .backupHistory: .user
    default: .none
    }
  }
}

/// Callers whose rights, or tokens, this member has yet to find out.
extension Services {
  /// Refuses callers who may not make this call, whatever it asks for.
  func admit(_ call: Call) throws {
    switch call.method.requiredRight {
    case .none: break
    case .user: try pipeline.callers.requireUser(call)
    case .root: try pipeline.callers.requireRoot(call)
    case .tightened(let needsRoot): try pipeline.legacyCalls.admit(call, needsRoot: needsRoot)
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
    pipeline.reads.read(.nothing, .linearizable) { outcome in
      guard !call.isOver else { return }
      if case .failure(let error) = outcome, call.showsToken, call.method.changesAccess {
        return call.fail(error)
      }
      self.pipeline.member.refreshStatus()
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

extension APIMethod {
  /// Whether it changes users, roles or members.
  fileprivate var changesAccess: Bool {
    switch self {
    case .memberAdd, .memberUpdate, .memberRemove, .memberPromote: true
    default: concernsAccess && self != .authenticate
    }
  }
}
