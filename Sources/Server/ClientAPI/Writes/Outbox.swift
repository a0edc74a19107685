import ApusBase

/// Keeps the order of the admitted writes that have not been sent to Raft, or must be sent again.
///
/// The caller of a write is checked at the moment of sending. A client that has left may have sent
/// a newer write to another member, which the old one must not overwrite.
struct Outbox: ~Copyable {
  private(set) var presence: CallerPresence
  private var unsent: [Write] = []
  private var lastPosition: UInt64 = 0
  /// Nothing is sent from when Raft returns a write until it asks for writes again.
  private(set) var isSuspended = false
  /// The writes that were unanswered then, with a copy of what they forget when they settle.
  private var unsettled: [(write: Write, entry: Bytes, connection: UInt64?)] = []
  private var returnedIDs: Set<UInt64> = []

  init(presence: CallerPresence) { self.presence = presence }

  mutating func append(_ write: Write) {
    lastPosition += 1
    write.position = lastPosition
    unsent.append(write)
  }

  mutating func take(now: Instant) -> (batch: [Write], abandoned: [Write]) {
    presence.beginBatch(now: now)
    guard !isSuspended, !unsent.isEmpty else { return ([], []) }
    var (batch, abandoned) = (exchange(&unsent, with: []), [Write]())
    batch.removeAll { write in
      guard write.state != .settled else { return true }
      switch presence.check(write, now: now) {
      case .waits: return false
      case .left: abandoned.append(write)
      case .unknown: unsent.append(write)
      }
      return true
    }
    return (batch, abandoned)
  }

  mutating func suspend(sent: [Write]) {
    isSuspended = true
    unsettled = sent.sorted { $0.position < $1.position }.map {
      ($0, $0.bytes, $0.call?.connectionID)
    }
  }

  mutating func returned(_ write: Write) { returnedIDs.insert(write.id) }

  /// Puts the returned writes back in front.
  ///
  /// - Returns: those that must fail instead, because a later write of their connection to the same
  ///   key was not returned, and so may already have been applied.
  mutating func resume(now: Instant) -> [Write] {
    let (writes, returned) = (exchange(&unsettled, with: []), exchange(&returnedIDs, with: []))
    var later: [UInt64: WrittenKeys] = [:]
    var (again, overtaken) = ([Write](), [Write]())
    for each in writes.drop(while: { !returned.contains($0.write.id) }).reversed() {
      if !returned.contains(each.write.id) {
        guard let connection = each.connection else { continue }
        later[connection, default: WrittenKeys()].formUnion(WrittenKeys(entry: each.entry))
      } else if let keys = each.connection.flatMap({ later[$0] }),
        keys.overlaps(WrittenKeys(entry: each.entry))
      {
        overtaken.append(each.write)
      } else {
        again.append(each.write)
      }
    }
    unsent.insert(contentsOf: again.reversed(), at: 0)
    (isSuspended, presence.resumedAt) = (false, now)
    return overtaken.reversed()
  }

  mutating func tick(now: Instant) {
    presence.tick(now: now)
    guard isSuspended else { return }
    unsent.removeAll { $0.state == .settled }
    if unsettled.allSatisfy({ $0.write.state == .settled }) { unsettled = [] }
  }
}
