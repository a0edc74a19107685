import ApusBase
import ApusScheduling
import RaftActor
import StoreActor

// Load and links that put flow control to work, and the invariants of its budgets.

extension MemberWorld {
  /// The open-loop client sends its next request, however many are unanswered. Each request under
  /// way uses one of the ``Client`` values behind those of the ordinary clients.
  func arrive() {
    guard options.flow.openLoopRate > 0 else { return }
    queue.add(.arrival, at: now + World.second / UInt64(options.flow.openLoopRate))
    act(idleOpenLoopClient())
  }

  func idleOpenLoopClient() -> Int {
    let idle = clients.indices.dropFirst(options.clients).first { !clients[$0].isWaiting }
    if idle == nil { clients.append(Client(number: clients.count)) }
    return idle ?? clients.count - 1
  }

  /// The number of the connection that a client's calls come by.
  func connection(of client: Int) -> UInt64 { UInt64(min(client, options.clients) + 1) }

  /// When a message has left a link that sends one message after the other.
  func departure(of message: Message, from node: MemberNode) -> UInt64 {
    guard let rate = options.flow.linkBytesPerSecond else { return now }
    let bytes = message.entries.reduce(50) { $0 + $1.data.count }
    let end =
      max(now, node.linkBusyUntil[message.to] ?? 0) + UInt64(bytes) * World.second / UInt64(rate)
    node.linkBusyUntil[message.to] = end
    return end
  }

  /// A write is accepted while any of the budget is left, so one write can overdraw it.
  func checkBudgets(of node: MemberNode) throws(Violation) {
    guard let queued = node.actors?.store.settings.memory.queued else { return }
    try require(
      queued.available > -Self.requestBytesMax, .budgets,
      "\(node.id) holds \(queued.used) bytes of requests, and may hold \(queued.limit)")
  }

  /// Once clients are quiet and their last requests have timed out, no member holds a permit.
  func checkPermitsReturn() throws(Violation) {
    let quietSince = now
    while let node = nodes.first(where: holdsPermits) {
      // Its requests time out by its ticks, which a pause puts off.
      let deadline = max(quietSince, node.deferredUntil) + options.requestTimeout + World.second
      try require(now < deadline, .budgets, "\(node.id) has not returned all permits")
      try run(until: now + 100 * World.millisecond)
    }
  }

  private func holdsPermits(_ node: MemberNode) -> Bool {
    guard let memory = node.actors?.store.settings.memory else { return false }
    return memory.queued.used != 0 || memory.responses.used != 0
  }

  /// More than any request of the workload needs.
  private static let requestBytesMax = 16 << 10
}
