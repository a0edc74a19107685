import ApusActors
import ApusBase
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor

/// Ends each request that waits for a result outside the ``WriteQueue``: with its response, with an
/// error, by a timeout, or because its call has ended.
final class PendingRequests {
  private let member: MemberView
  private let store: StoreBatches
  // Exclusivity checks are off, because every call uses it. No access runs a waiter.
  @exclusivity(unchecked) var waiting = WaitingCalls()

  init(_ member: MemberView, _ store: StoreBatches) {
    self.member = member
    self.store = store
  }

  /// Registers `call` for the result of request `id`, without a timeout.
  func expect(_ id: UInt64, for call: Call) {
    waiting.add(id, .call(call), now: member.now, deadline: nil)
  }

  /// Registers `step` for the result of the membership change `id`.
  func expect(_ id: UInt64, then step: @escaping (StoreReply.Outcome) -> Void) {
    waiting.add(id, .step(nil, step), isWrite: true, now: member.now, deadline: nil)
  }

  // MARK: - Answers

  func answer(_ reply: StoreReply, to waiter: Waiter) {
    switch (waiter, reply.outcome) {
    case (.call(let call), .message(let first)):
      let bytes = reply.rest.reduce(first.count) { $0 + $1.count }
      if bytes > Limits.sliceBytes { countLongRead(bytes: bytes, of: call) }
      if call.pendingID == reply.id { call.pendingID = nil }
      call.reply(first, rest: reply.rest)
    case (_, .message(let first)) where !reply.rest.isEmpty:
      waiter.answer(.message(Bytes(joining: [first] + reply.rest)))
    default: waiter.answer(reply.outcome)
    }
  }

  func countLongRead(bytes: Int, of call: Call) {
    member.metrics.clients.countLongRead(bytes: bytes, of: call.clientName)
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    waiting.take(id)?.waiter.answer(.failure(error))
  }

  /// Turns an applied write into a long read. It no longer times out, and is cancelled with its
  /// call.
  func deferred(_ id: UInt64, for waiter: Waiter?) {
    guard let waiter else { return store.endRead(id) }
    waiting.add(id, waiter, isWrite: true, now: member.now, deadline: nil)
    member.host.store.send(.claimRead(id: id, account: waiter.origin?.account))
    guard let call = waiter.call else { return }
    call.begin(call.method == .compact ? .apply : .read)
    if call.isOver { giveUp(id) } else { call.pendingID = id }
  }

  // MARK: - Ends without an answer

  /// Removes a request that has no answer yet.
  @discardableResult func giveUp(_ id: UInt64) -> WaitingCalls.Entry? {
    guard let entry = waiting.take(id) else { return nil }
    // Cancellations must not overflow the inbox of a store that hangs. Only a paced read would
    // never end by itself.
    if entry.waiter.call?.isPaced == true || !member.host.store.isBacklogged { store.endRead(id) }
    return entry
  }

  /// Fails the requests that have waited for the request timeout.
  func tick() {
    for id in waiting.expired(now: member.now) { timeOut(id) }
  }

  func timeOut(_ id: UInt64) {
    guard let entry = giveUp(id) else { return }
    if entry.isWrite { member.metrics.server.proposalsFailed.increment() }
    entry.waiter.answer(.failure(member.timeoutCause.error(startedAt: entry.startedAt)))
  }

  /// Fails calls whose client deadline has passed. A write's outcome is then unknown, so it must
  /// not get a status that the client treats as safe to retry.
  func endOverdue() {
    for (id, call, isWrite) in waiting.overdue(now: member.now) {
      call.fail(isWrite ? .timeout : .deadlineExceeded)
      _ = waiting.take(id)
    }
  }
}
