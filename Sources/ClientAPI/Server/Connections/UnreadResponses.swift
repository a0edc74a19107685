import ApusScheduling

/// The memory that one connection's responses hold, and whether its client is reading them.
struct UnreadResponses: ~Copyable {
  /// The connection's part of ``MemoryBudget/responses``.
  let budget: Budget
  private var queued: Permit
  private var deliveredBytes = 0
  private var slowSeconds = 0

  init(within shared: Budget) {
    budget = Budget(within: shared)
    queued = Permit(of: budget)
  }

  /// Whether the client may be disconnected to make room for others.
  var isStalled: Bool { slowSeconds >= Limits.slowClientPatienceSeconds }

  /// Accounts for what waits in the session and in front of the socket.
  mutating func setQueued(bytes: Int) { queued.resize(to: bytes) }

  /// - Parameter delivered: all bytes that the kernel has taken so far.
  mutating func secondPassed(delivered: Int) {
    let isSlow = budget.used > (delivered - deliveredBytes) * Limits.slowClientSeconds
    slowSeconds = isSlow ? slowSeconds + 1 : 0
    deliveredBytes = delivered
  }
}
