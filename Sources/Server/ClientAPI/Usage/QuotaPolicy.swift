import ApusBase
import ApusObservability
import ApusUsage
import EtcdAPI
import StoreActor

/// Holds writes and lease grants against the quotas of their prefixes.
///
/// A write passes at once if it fits even with all its keys new. Any other one first reads the sizes
/// of the values that it replaces. That read is linearizable, so no write is refused because this
/// member has missed a deletion or a raised limit.
///
/// While a prefix is within its limit, a transaction's branch may use the space of single keys that
/// it deletes or shrinks. Ranges and nested transactions free no space.
struct QuotaPolicy: ~Copyable {
  /// This server's writes under one quota.
  final class Lane {
    var inFlight = QuotaCharge()
    /// These wait for the outcome of the writes in flight.
    fileprivate var waiting = FirstInFirstOut<Write>()
  }

  private static let readsMax = 3

  private let member: MemberView
  /// By prefix, because a snapshot replaces the accounts.
  private var lanes: [Bytes: Lane] = [:]
  /// The lanes in which writes wait.
  private var blocked: [Lane] = []
  /// The users whose leases count against each prefix, as of one revision of the users and roles.
  private var tenants: (authRevision: UInt64, byPrefix: [Bytes: [Bytes]]) = (0, [:])

  init(_ member: MemberView) { self.member = member }

  mutating func decide(_ write: Write, _ request: QuotaRequest, _ claims: [QuotaClaim])
    -> WriteQueue.Verdict
  {
    guard let (claim, resource) = obstacle(of: request, claims) else {
      request.reserved = claims.map { (self.lane(of: $0), $0.charge) }
      for (lane, charge) in request.reserved {
        lane.inFlight = lane.inFlight.combined(with: charge, by: +)
      }
      return .go
    }
    let use = claims.map(\.account.balance).flatMap { [$0.keys, $0.bytes] }
    // If another client has written the same key since the read, the key now counts twice.
    let mayBeStale =
      request.usesBeforeReads.count < Self.readsMax && request.usesBeforeReads.last != use
    if request.sizes == nil || resource != nil && mayBeStale {
      request.usesBeforeReads.append(use)
      return .wait(.catchUp)
    }
    if let resource { return .fail(.error(refusal(of: request, resource, claim))) }
    let lane = lane(of: claim)
    if !blocked.contains(where: { $0 === lane }) { blocked.append(lane) }
    lane.waiting.append(write)
    return .wait(.quota)
  }

  /// Takes a write that no longer has to wait in its lane.
  mutating func next() -> Write? {
    for lane in blocked {
      while lane.waiting.first?.state == .settled { _ = lane.waiting.popFirst() }
      guard let request = lane.waiting.first?.quota else { continue }
      guard case (let claim, nil)? = obstacle(of: request, request.claims(at: member)),
        self.lane(of: claim) === lane
      else { return lane.waiting.popFirst() }
    }
    if !blocked.isEmpty { blocked.removeAll { $0.waiting.count == 0 } }
    return nil
  }

  mutating func tick() {
    lanes = lanes.filter { $1.inFlight != QuotaCharge() || $1.waiting.count > 0 }
  }

  /// The quota that the request exceeds, with its resource, or else the first that it has to wait for.
  private mutating func obstacle(of request: QuotaRequest, _ claims: [QuotaClaim])
    -> (QuotaClaim, QuotaResource?)?
  {
    var first: QuotaClaim?
    for claim in claims {
      let lane = lane(of: claim)
      switch balance(claim).decide(claim.charge, net: claim.net, inFlight: lane.inFlight) {
      case .admit where request.sizes != nil || lane.waiting.count == 0: break
      case .admit, .wait: first = first ?? claim
      case .refuse(let resource): return (claim, resource)
      }
    }
    return first.map { ($0, nil) }
  }

  private mutating func balance(_ claim: QuotaClaim) -> QuotaBalance {
    var balance = claim.account.balance
    if claim.charge.leases > 0 { balance.leases = leases(under: claim.account.prefix) }
    return balance
  }

  private mutating func leases(under prefix: Bytes) -> Int {
    let (owners, auth) = (member.storeStatus.leaseOwners, member.storeStatus.auth)
    guard !prefix.isEmpty else { return owners.total }
    // Enabling authentication makes no new revision.
    guard auth.isEnabled else { return 0 }
    let hasRemovedQuotas = tenants.byPrefix.count > member.quotas.table.accounts.count
    if tenants.authRevision != auth.revision || hasRemovedQuotas { tenants = (auth.revision, [:]) }
    let users = tenants.byPrefix[prefix] ?? auth.tenants(of: prefix)
    tenants.byPrefix[prefix] = users
    return users.reduce(0) { $0 + owners.count(of: $1) }
  }

  private mutating func refusal(
    of request: QuotaRequest, _ resource: QuotaResource, _ claim: QuotaClaim
  )
    -> EtcdError
  {
    let (prefix, auth) = (claim.account.prefix, member.storeStatus.auth)
    let mayRead = (try? auth.check(request.caller, .read, KeyRange(prefix: prefix))) != nil
    member.metrics.quotas.countRefusal(prefix: prefix, resource: resource.rawValue)
    return EtcdError(
      .resourceExhausted, balance(claim).explain(resource, prefix: prefix, showsUse: mayRead))
  }

  private mutating func lane(of claim: QuotaClaim) -> Lane {
    let lane = lanes[claim.account.prefix] ?? Lane()
    lanes[claim.account.prefix] = lane
    return lane
  }
}
