import ApusBase
import ApusUsage
import EtcdAPI

// Permissions are checked in the same step that reads, so that nothing changes between the two.
extension StoreState {
  func authorize(_ read: StoreRead.Kind, _ caller: AuthCaller) throws(EtcdError) {
    let auth = machine.auth
    switch read {
    case .key(let key): try auth.check(caller, .read, .single(key.withBytes { Bytes($0) }))
    case .range(let request, _), .rangeStream(let request): try auth.checkRange(caller, request)
    case .txn(let request), .valueSizesIfPermitted(let request):
      try auth.checkTxn(caller, request, machine.lessor)
    case .leaseTimeToLive(let lease, let withKeys):
      if withKeys { try auth.checkLease(caller, .read, lease, machine.lessor) }
    case .leaseKeepAlive(let lease): try auth.checkLease(caller, .write, lease, machine.lessor)
    case .leaseAccess(let lease, let access):
      try auth.checkLease(caller, access, lease, machine.lessor, rules: machine.rules)
    case .leases:
      guard !auth.isAdmin(caller) else { return }
      for lease in machine.lessor.leases {
        try auth.checkLease(caller, .read, lease, machine.lessor)
      }
    case .usage(let request): _ = try auth.readableKeys(of: caller, under: request.prefix)
    // The client server has already checked for root where these need it.
    case .hashKV, .valueSizes, .nothing: break
    }
  }

  /// Checks a long read again if users or roles have changed, because its permission may be
  /// revoked.
  func authorizeAgain(_ read: LongRead) throws(EtcdError) {
    guard let granted = read.authorization, granted.revision != machine.auth.revision else {
      return
    }
    try authorize(granted.kind, granted.caller)
    read.authorization?.revision = machine.auth.revision
  }

  /// Why a watcher must not be created; nil if it may.
  func refusal(of request: WatchCreate, _ caller: WatchCaller) -> EtcdError? {
    switch caller {
    case .member: return nil
    case .refused(let reason): return reason
    case .client(let caller):
      guard machine.auth.isEnabled else { return nil }
      let range = KeyRange(key: request.key.isEmpty ? [0] : request.key, rangeEnd: request.rangeEnd)
      do throws(EtcdError) {
        try machine.auth.check(machine.auth.renewed(caller), .read, range)
        return nil
      } catch {
        return error
      }
    }
  }
}
