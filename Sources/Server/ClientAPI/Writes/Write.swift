import ApusBase
import ApusScheduling
import RaftActor
import StoreActor

/// The record of one write in the ``WriteQueue``, from its first bytes until its result.
final class Write {
  enum State: Equatable {
    /// The client has not sent all of the request yet.
    case arriving
    case waiting(Obstacle)
    /// Raft has the entry, so it may be applied.
    case sent
    case settled
  }

  /// What a write can wait for, in the order in which it meets these things.
  enum Obstacle: Comparable {
    /// An earlier write of its connection to the same key.
    case order
    /// Its service, which may need a leader, a token or room for the response to accept it.
    case service
    /// A linearizable read, so that no write is judged by an outdated alarm, quota or permission.
    case catchUp
    case rate, quota, window
    /// The end of the loop's iteration, or a leader.
    case raft
  }

  let id: UInt64
  // Exclusivity checks are off for what every write uses. Each is read or replaced in one step.
  @exclusivity(unchecked) private(set) var state = State.arriving
  /// The call on whose behalf it is sent, and the receiver of its result.
  @exclusivity(unchecked) var call: Call?
  @exclusivity(unchecked) var waiter: Waiter?
  /// The request while it waits for its order, and later the Raft entry.
  @exclusivity(unchecked) var bytes: Bytes = []
  @exclusivity(unchecked) var memory = Permit()
  @exclusivity(unchecked) var time: WriteTime
  @exclusivity(unchecked) var seat = WindowPolicy.Seat()
  @exclusivity(unchecked) var ticket: OrderPolicy.Ticket?
  /// Nil unless a quota or an alarm concerns the write.
  @exclusivity(unchecked) var quota: QuotaRequest?
  /// Set while it waits for a write rate, or behind a write that does.
  @exclusivity(unchecked) var place: TenantShare.Place?
  /// Its place in the order of the ``Outbox``.
  @exclusivity(unchecked) var position: UInt64 = 0
  /// Receives the result if the write is applied after it has timed out.
  @exclusivity(unchecked) var onLateResult: ((StoreReply.Outcome) -> Void)?

  init(id: UInt64, call: Call?, now: Instant) {
    self.id = id
    self.call = call
    time = WriteTime(start: now, sendBy: call?.deadline ?? .never)
  }

  func move(to next: State) {
    let isAllowed =
      switch (state, next) {
      case (.settled, _): false
      case (_, .settled), (.waiting(.raft), .sent), (.sent, .waiting(.raft)): true
      case (.arriving, .waiting(let new)): new <= .service
      // Quotas change while a write waits, so it can meet their obstacles more than once.
      case (.waiting(let old), .waiting(let new)): new > old || new >= .catchUp && old <= .quota
      default: false
      }
    precondition(isAllowed, "a write cannot go from \(state) to \(next)")
    state = next
  }
}

struct WriteTime {
  var start: Instant
  /// The caller's deadline. The write is neither sent nor sent again after it.
  var sendBy: Instant
  /// The end of the request timeout, which does not run while only the client is to blame.
  var limit = Instant.never

  var deadline: Instant { min(sendBy, limit) }
  /// The time that the write has in all, in nanoseconds.
  var allowed: UInt64 { max(deadline, start).nanoseconds - start.nanoseconds }

  func hasUsed(quarters: UInt64, by time: Instant) -> Bool {
    time.nanoseconds >= start.nanoseconds + allowed / 4 * quarters
  }
}
