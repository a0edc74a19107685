import Synchronization

/// Work whose duration grows with the store. It is listed from its creation until ``end()``, or
/// until the last reference to it is released.
///
/// The worker only counts, on any thread. The server log and the metrics read ``running`` on their
/// own threads, so a job is reported even while it waits for the disk. The list belongs to the
/// process, which runs one member, and no decision depends on it.
///
/// `snapshot save`, and a compaction while it removes records, are not listed.
public final class LongJob: Sendable {
  public enum Kind: String, Sendable {
    case start, takeover, send, receive, install, repair, hash, defragmentation
  }

  /// One step of a job. Its text is the message of the log line and a label of the metrics.
  public struct Phase: Equatable, Sendable {
    public let text: String
    /// These two name the fields of the log line: `received-bytes` and `total-bytes`.
    public let verb: String
    public let unit: String

    public init(_ text: String, verb: String = "read", unit: String = "bytes") {
      self.text = text
      self.verb = verb
      self.unit = unit
    }
  }

  /// The state of a job at one moment.
  public struct Reading: Sendable {
    public let kind: Kind
    /// The other end of a transfer.
    public let peer: MemberID?
    public let began: Instant
    public fileprivate(set) var phase: Phase
    public fileprivate(set) var done = 0
    /// What the phase has to do, which may be an estimate; 0 if it is unknown.
    public fileprivate(set) var total: Int

    /// How much of the phase is done, from 0 to 1; nil if that is unknown.
    public var fraction: Double? {
      total > 0 ? min(1, max(0, Double(done) / Double(total))) : nil
    }
  }

  private static let list = Mutex<[ObjectIdentifier: Reading]>([:])

  /// The jobs of this process, oldest first.
  public static var running: [Reading] {
    list.withLock { Array($0.values) }.sorted { $0.began < $1.began }
  }

  public init(_ kind: Kind, _ phase: Phase, total: Int = 0, peer: MemberID? = nil) {
    let reading = Reading(kind: kind, peer: peer, began: .now, phase: phase, total: total)
    Self.list.withLock { $0[ObjectIdentifier(self)] = reading }
  }

  deinit { end() }

  /// Moves on to the next phase, which counts from zero.
  public func begin(_ phase: Phase, total: Int = 0) {
    change { ($0.phase, $0.done, $0.total) = (phase, 0, total) }
  }

  public func advance(by count: Int) { change { $0.done &+= count } }

  public func advance(to done: Int) { change { $0.done = done } }

  /// Removes the job from the list. Later calls of any method do nothing.
  public func end() {
    let id = ObjectIdentifier(self)
    Self.list.withLock { $0[id] = nil }
  }

  private func change(_ body: (inout Reading) -> Void) {
    let id = ObjectIdentifier(self)
    Self.list.withLock { list in
      if let index = list.index(forKey: id) { body(&list.values[index]) }
    }
  }
}
