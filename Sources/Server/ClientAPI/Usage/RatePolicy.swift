import ApusBase
import ApusObservability
import ApusScheduling
import ApusUsage
import EtcdAPI
import StoreActor

/// Delays writes until the write rates of their prefixes allow them.
///
/// A write waits until its client's deadline, and without limit if it has none. The member's request
/// timeout does not apply, because etcd's clients do not retry writes.
struct RatePolicy: ~Copyable {
  /// This server's writes under one rate.
  private final class Lane {
    let prefix: Bytes
    /// Nil once the quota has been removed.
    var account: QuotaAccount?
    let inFlight = Budget()
    let tenant: TenantAccount
    let share: TenantShare
    var queue = RateQueue<(write: Write, bytes: Int)>()

    init(_ prefix: Bytes, _ quotas: SharedQuotas) {
      self.prefix = prefix
      tenant = quotas.tenant(prefix)
      share = TenantShare(tenant.waiting, within: quotas.waiting)
    }
  }

  /// Ends all waits. One more burst passes, so that a restart fails no write of a moderate tenant.
  /// The whole backlog of a flood could fill the store.
  var isShuttingDown = false
  private let member: MemberView
  private var lanes: [Bytes: Lane] = [:]
  /// The lanes in which writes wait.
  private var blocked: [Lane] = []

  init(_ member: MemberView) { self.member = member }

  /// A write passes each of its rates in turn, innermost first.
  mutating func decide(_ write: Write, _ request: QuotaRequest, _ claims: [QuotaClaim])
    -> WriteQueue.Verdict
  {
    guard let txn = request.txn, let call = write.call else { return .go }
    for claim in claims where request.rates[claim.account.prefix] == nil {
      guard let rate = claim.account.balance.limits.writeRate else { continue }
      let (prefix, bytes) = (claim.account.prefix, claim.charge.written)
      let lane = lanes[prefix] ?? Lane(prefix, member.quotas)
      (lanes[prefix], lane.account) = (lane, claim.account)
      if isShuttingDown {
        guard lane.tenant.releaseAtShutdown(bytes, limit: rate * RateAllowance.burstSeconds) else {
          return .fail(.error(.stopped))
        }
      } else if case let allowance = earn(in: lane), !lane.queue.admits(bytes: bytes, allowance) {
        // The queue tells only a few levels apart, and the prefix must not use them up.
        let key = txn.puts.first { $0.key.starts(with: prefix) }?.key.dropFirst(prefix.count)
        request.share = lane.share
        return enqueue(write, of: call, key: Bytes(key ?? []), bytes: bytes, in: lane)
      }
      request.rates[prefix] = SharedPermit(of: lane.inFlight, bytes: bytes)
    }
    return .go
  }

  private mutating func enqueue(
    _ write: Write, of call: Call, key: Bytes, bytes: Int, in lane: Lane
  )
    -> WriteQueue.Verdict
  {
    let isKeyBusy = lane.queue.hasBacklog(around: key, bytes: bytes)
    // A write that has already waited, behind another one or for another rate, keeps its right to.
    guard write.place != nil || lane.share.hasRoom(for: call, isKeyBusy: isKeyBusy) else {
      countRefusal(in: lane)
      return .fail(.refused(.shareFull))
    }
    member.metrics.quotas.countDelay(prefix: lane.prefix)
    lane.queue.append((write, bytes), key: key, bytes: bytes)
    if !blocked.contains(where: { $0 === lane }) { blocked.append(lane) }
    return .wait(.rate)
  }

  /// Takes a write whose turn has come. Sizes, users and alarms may have changed while it waited.
  mutating func next() -> Write? {
    for lane in blocked {
      let allowance = earn(in: lane)
      while let (write, bytes) = lane.queue.popFirst(allowance) {
        guard let request = write.quota else { continue }
        request.needsCatchUp = true
        if !isShuttingDown {
          request.rates[lane.prefix] = SharedPermit(of: lane.inFlight, bytes: bytes)
        }
        return write
      }
    }
    if !blocked.isEmpty { blocked.removeAll { $0.queue.isEmpty } }
    return nil
  }

  /// - Returns: the writes that are about to miss their deadlines. etcd has no error for this cause,
  ///   and they fail early so that their clients still receive ours.
  mutating func tick() -> [(Write, EtcdError)] {
    let (now, notice) = (member.now, member.settings.tickInterval * 2)
    var late: [(Write, EtcdError)] = []
    for lane in lanes.values {
      lane.account = member.quotas.table[lane.prefix]
      let removed = lane.queue.removeAll { write, _ in
        write.state == .settled
          || write.time.deadline <= now + min(notice, (now - write.time.start) / 4)
      }
      for (write, _) in removed where write.state != .settled {
        countRefusal(in: lane)
        let message =
          "\(QuotaMessage.late) \(GoText.quote(lane.prefix)), and was not applied; write less, "
          + "allow more time, or have the quota raised"
        late.append((write, EtcdError(.deadlineExceeded, message)))
      }
    }
    lanes = lanes.filter { $1.inFlight.used > 0 || !$1.share.isUnused }
    return late.sorted { $0.0.id < $1.0.id }
  }

  /// Credits the time that has passed to the lane's writes, and returns what the rate allows now.
  private func earn(in lane: Lane) -> RateAllowance {
    guard let account = lane.account, !isShuttingDown else { return .unlimited }
    let allowance = account.balance.allowance(inFlight: lane.inFlight.used, now: member.now)
    lane.queue.earn(allowance, now: member.now)
    return allowance
  }

  private func countRefusal(in lane: Lane) {
    member.metrics.quotas.countRefusal(
      prefix: lane.prefix, resource: QuotaResource.writeRate.rawValue)
  }
}
