import ApusBase
import ApusCompatibility
import ApusScheduling
import ApusUsage
import EtcdAPI
import StoreActor

/// The progress of a write or a lease grant through the quota checks. Until it is destroyed, it
/// counts as in flight under each quota that it has passed.
final class QuotaRequest {
  /// Nil for the grant of a lease, and for a write that only the alarm concerns.
  let txn: Txn?
  let grantsLease: Bool
  /// Whether it is refused under the NOSPACE alarm.
  let takesSpace: Bool
  var caller: AuthCaller
  var needsCatchUp: Bool
  /// The sizes of the values that it replaces; nil until they have been read.
  var sizes: [Bytes: Int]?
  /// The use of its quotas before each read of the sizes.
  var usesBeforeReads: [[Int]] = []
  /// The tenant for whose write rate it last had to wait.
  var share: TenantShare?
  /// The write rates that it has passed, by prefix.
  var rates: [Bytes: SharedPermit] = [:]
  var reserved: [(lane: QuotaPolicy.Lane, charge: QuotaCharge)] = []

  /// Nil if no quota, alarm or check of leases concerns the request. A failable initialiser would
  /// allocate before it finds that out.
  static func ifNeeded(
    _ txn: Txn?, grantsLease: Bool, takesSpace: Bool, checksLogin: Bool, by caller: AuthCaller,
    at member: MemberView
  ) -> QuotaRequest? {
    let needsCatchUp =
      checksLogin || takesSpace && member.isUnderSpaceAlarm || txn?.mayChangeQuotas == true
      || txn?.needsLeaseCheck(for: caller, at: member) == true
    guard needsCatchUp || (txn != nil || grantsLease) && !member.quotas.isEmpty else { return nil }
    return QuotaRequest(
      txn, grantsLease: grantsLease, takesSpace: takesSpace, needsCatchUp: needsCatchUp, by: caller,
      at: member)
  }

  private init(
    _ txn: Txn?, grantsLease: Bool, takesSpace: Bool, needsCatchUp: Bool, by caller: AuthCaller,
    at member: MemberView
  ) {
    self.needsCatchUp = needsCatchUp
    self.txn = txn
    self.grantsLease = grantsLease
    self.takesSpace = takesSpace
    self.caller = caller
    guard let txn, !needsCatchUp else { return }
    // A put that keeps its value stores it again, and only the store knows how large it is.
    let hidesSize = txn.containsOperation {
      if case .put(let put) = $0 { put.ignoreValue } else { false }
    }
    // A caller without permission must not use up the queue of another tenant.
    let isDenied = (try? member.storeStatus.auth.checkTxn(caller, txn, nil)) == nil
    self.needsCatchUp = (hidesSize || isDenied) && !claims(at: member).isEmpty
  }

  deinit {
    for (lane, charge) in reserved { lane.inFlight = lane.inFlight.combined(with: charge, by: -) }
  }

  func claims(at member: MemberView) -> [QuotaClaim] {
    let table = member.quotas.table
    if let txn { return table.claims(of: txn, sizes: sizes ?? [:]) }
    return grantsLease ? table.claims(ofLeaseFor: caller.name, member.storeStatus.auth) : []
  }

  func checkPermissions(at member: MemberView) throws {
    guard let txn else { return }
    try member.storeStatus.auth.checkTxn(caller, txn, nil)
    guard txn.mayChangeQuotas else { return }
    try member.quotas.table.checkDefinitions(in: txn, by: caller, member.storeStatus.auth)
    if !member.allMembersRunApus, member.quotas.table.addsLeaseLimit(txn) {
      throw EtcdError(
        .failedPrecondition,
        "apus: a limit on leases needs all members to be reachable and to run Apus, because etcd "
          + "would ignore the quota")
    }
  }
}

extension Txn {
  /// Whether it attaches a key to a lease, and the permission for that will not be checked when it is
  /// applied. That check would make members of older etcd releases diverge, so the proposer makes it.
  func needsLeaseCheck(for caller: AuthCaller, at member: MemberView) -> Bool {
    !member.storeStatus.rules.guardsPutsInTxns && !member.storeStatus.auth.isAdmin(caller)
      && puts.contains { $0.lease != 0 }
  }
}
