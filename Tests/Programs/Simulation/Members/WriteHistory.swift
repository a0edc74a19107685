import ApusBase
import ApusHTTP
import RaftActor

/// Checks when clients' writes are sent, and in which order they are committed.
struct WriteHistory {
  private struct Subject: Hashable {
    let member: MemberID
    let incarnation: Int
    let connection: UInt64
    let key: Int
  }

  private var arrivals = 0
  private var writes: [UInt64: (call: SimulatedCall, subjects: [Subject])] = [:]
  private var lastCommitted: [Subject: Int] = [:]

  mutating func arrived(_ call: SimulatedCall) {
    arrivals += 1
    call.arrival = arrivals
  }

  mutating func add(_ call: SimulatedCall, id: UInt64, connection: UInt64) {
    guard case .write(let command, _, _) = call.purpose else { return }
    let subjects = command.writtenKeys.map {
      Subject(
        member: call.node.id, incarnation: call.node.incarnation, connection: connection, key: $0)
    }
    writes[id] = (call, subjects)
  }

  /// A server hands a write to Raft, for the first time or again.
  func sent(_ id: UInt64, now: UInt64) throws(Violation) {
    guard let call = writes[id]?.call else { return }
    try require(
      !call.isCancelled && Instant(nanoseconds: now) < call.rpc?.deadline ?? .never, .lateWrite,
      "\(call.node.id) sends request \(id.hex), whose client has left")
  }

  mutating func committed(_ entry: Entry) throws(Violation) {
    guard entry.kind == .normal, case .request(let envelope) = try? EntryPayload(entry.data),
      let (call, subjects) = writes.removeValue(forKey: envelope.requestID)
    else { return }
    for subject in subjects {
      let before = lastCommitted.updateValue(call.arrival, forKey: subject) ?? 0
      try require(
        before <= call.arrival, .writeOrder,
        "entry \(entry.index) writes key \(subject.key) after a later write of its connection to \(subject.member)"
      )
    }
  }
}
