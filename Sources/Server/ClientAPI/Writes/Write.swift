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
  private(set) var state = State.arriving
  /// The call on whose behalf it is sent, and the receiver of its result.
  var call: Call?
  var waiter: Waiter?
  /// The request while it waits for its order, and later the Raft entry.
  var bytes: Bytes = []
  // Exclusivity checks are off, because every request uses this. It is changed in one step.
  @exclusivity(unchecked) var memory = Permit()
  /// Whether its grant of ``MemoryBudget/overflow`` accounts for it instead.
  var isOverflow = false
  var time: WriteTime
  var seat = WindowPolicy.Seat()
  var ticket: OrderPolicy.Ticket?
  /// Nil unless a quota or an alarm concerns the write.
  var quota: QuotaRequest?
  /// Set while it waits for a write rate, or behind a write that does.
  var place: TenantShare.Place?
  /// Its place in the order of the ``Outbox``.
  var position: UInt64 = 0
  /// Receives the result if the write is applied after it has timed out.
  var onLateResult: ((StoreReply.Outcome) -> Void)?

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
