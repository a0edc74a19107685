import ApusActors
import ApusBase

/// Decides whether the caller of a write or a membership change still waits for it.
///
/// After a pause of the event loop, a socket can hold a request and, far behind it, its
/// cancellation. So a connection's next writes are sent only once its socket has been read to its
/// end. That wait is bounded in bytes and not in time, because such a member is often slow as well.
struct CallerPresence {
  enum Verdict {
    case waits, left
    /// The connection has unread input. Reading it causes another iteration of the loop.
    case unknown
  }

  /// How far one connection has been read since a pause.
  struct Backlog {
    var receivedBytes = 0
    /// The number of the last pause after which the socket was read to its end.
    fileprivate var clearedPause = 0
    /// ``receivedBytes`` when a write was first held back; nil while none is.
    fileprivate var heldSince: Int?
    /// The last batch that found unread input, which saves a system call for each further write.
    fileprivate var heldBatch = 0
  }

  /// About the largest receive buffer of a socket. A bound is needed, because a
  /// client that sends without a break may always have unread input.
  private static let backlogBytesMax = 6 << 20
  /// Connections that are accepted within this many ticks may have been opened during the pause.
  private static let recoveryTicks = 3

  private let tickInterval: Duration
  /// Nil before the first tick, because until then the loop may sleep for any length of time.
  private var ranAt: Instant?
  private var pause = (number: 0, ticksLeft: 0, recoveredAt: Instant.zero)
  private var batch = 0
  /// Calls that started before this time have waited for a leader.
  var resumedAt = Instant.zero

  init(tickInterval: Duration) { self.tickInterval = tickInterval }

  mutating func tick(now: Instant) {
    ranAt = ranAt ?? now
    guard pause.ticksLeft > 0 else { return }
    pause.ticksLeft -= 1
    if pause.ticksLeft == 0 { pause.recoveredAt = now }
  }

  /// Must be called in every iteration of the loop, before any write is checked.
  mutating func beginBatch(now: Instant) {
    batch += 1
    guard let last = ranAt, now != last else { return }
    ranAt = now
    if now > last + tickInterval + tickInterval {
      pause = (pause.number + 1, Self.recoveryTicks, .never)
    }
  }

  func check(_ write: Write, now: Instant) -> Verdict {
    guard let call = write.call else { return now < write.time.sendBy ? .waits : .left }
    return check(call, hasWaited: write.seat.admittedAt != write.time.start, now: now)
  }

  @inline(__always)
  func check(_ call: Call, hasWaited: @autoclosure () -> Bool, now: Instant) -> Verdict {
    if call.isOver || call.deadline ?? .never <= now { return .left }
    guard let connection = call.connection else { return .waits }
    if connection.stream.hasHungUp, connection.session != nil { return .left }
    let mayHaveBacklog =
      connection.backlog.clearedPause != pause.number && connection.acceptedAt <= pause.recoveredAt
    // A client that has closed its connection looks like one that has only finished sending, as
    // `nc -N` does. It gets one immediate attempt, and no later one.
    if let closedAt = connection.halfClosedAt {
      return !mayHaveBacklog && !hasWaited() && isImmediate(call, closedAt: closedAt, now: now)
        ? .waits : .left
    }
    return mayHaveBacklog ? check(&connection.backlog, of: connection.stream) : .waits
  }

  private func check(_ backlog: inout Backlog, of stream: StreamConnection) -> Verdict {
    guard backlog.heldBatch != batch else { return .unknown }
    let since = backlog.heldSince ?? backlog.receivedBytes
    guard backlog.receivedBytes - since < Self.backlogBytesMax, stream.hasUnreadInput else {
      (backlog.clearedPause, backlog.heldSince) = (pause.number, nil)
      return .waits
    }
    (backlog.heldSince, backlog.heldBatch) = (since, batch)
    return .unknown
  }

  private func isImmediate(_ call: Call, closedAt: Instant, now: Instant) -> Bool {
    // Hashing a password can take longer than a tick on an idle member.
    let isHashed = call.method == .userAdd || call.method == .userChangePassword
    // A pipelined request starts only when the one before it has been answered.
    let since = min(call.startedAt, closedAt)
    return since > resumedAt && (isHashed || now < since + tickInterval)
  }
}
