public import ApusBase
public import RaftActor
import Synchronization

/// Records when this member's recent batches of proposals passed each stage of Raft.
///
/// A batch is followed by its last entry. Only slow and sampled calls look theirs up. Any thread may
/// call it.
public final class RaftTimeline: Sendable {
  struct Stages: Equatable {
    /// When it entered this member's Raft log. At a follower, it has then been to the leader and back.
    var appended = Instant.never
    var synced = Instant.never
    var committed = Instant.never
  }

  private struct State {
    var batches = Array(repeating: (id: UInt64(0), stages: Stages()), count: batchesMax)
    var count = 0
    /// The numbers of the batches that are not in the Raft log yet, by their last request.
    var awaited = RequestTable<Int>()
    var uncommitted: [(number: Int, index: LogIndex, sequence: UInt64)] = []

    func remembers(_ number: Int) -> Bool { count - number <= batchesMax }

    subscript(number: Int) -> Stages {
      get { batches[number % batchesMax].stages }
      set { if remembers(number) { batches[number % batchesMax].stages = newValue } }
    }
  }

  static let batchesMax = 4096

  private let state = Mutex(State())
  private let clock: @Sendable () -> Instant

  public init(clock: @escaping @Sendable () -> Instant = { .now }) { self.clock = clock }

  /// - Returns: the number of the batch.
  func proposed(endingWith id: UInt64) -> Int {
    state.withLock { state in
      let number = state.count
      state.count += 1
      let forgotten = exchange(&state.batches[number % Self.batchesMax], with: (id, Stages())).id
      // A lost write may have been proposed again under the same ID.
      if state.awaited[forgotten] == number - Self.batchesMax {
        _ = state.awaited.remove(forgotten)
      }
      state.awaited.insert(number, at: id)
      return number
    }
  }

  /// Nil once the batch has been forgotten.
  func stages(of number: Int) -> Stages? {
    state.withLock { $0.remembers(number) ? $0[number] : nil }
  }

  /// These entries go to the WAL, in the ``LogBatch`` with this sequence number.
  public func appended(_ entries: [Entry], sequence: UInt64) {
    guard let first = entries.first?.index else { return }
    state.withLock { state in
      // A new leader may replace entries.
      state.uncommitted.removeAll { $0.index >= first }
      for position in entries.indices.reversed() {
        guard state.awaited.count > 0 else { return }
        guard let id = Self.requestID(in: entries[position].data),
          let number = state.awaited.remove(id)
        else { continue }
        state[number].appended = clock()
        state.uncommitted.append((number, entries[position].index, sequence))
      }
    }
  }

  public func synced(sequence: UInt64) {
    state.withLock { state in
      for batch in state.uncommitted
      where batch.sequence <= sequence && state[batch.number].synced == .never {
        state[batch.number].synced = clock()
      }
    }
  }

  public func committed(through index: LogIndex) {
    state.withLock { state in
      for batch in state.uncommitted where batch.index <= index {
        state[batch.number].committed = clock()
      }
      state.uncommitted.removeAll { $0.index <= index }
    }
  }

  /// Reads `InternalRaftRequest.header.ID`. ``EntryPayload`` would also copy the user's name.
  private static func requestID(in data: Bytes) -> UInt64? {
    try? data.withUnsafeBytes { data -> UInt64? in
      var reader = ProtobufReader(data)
      while let field = try reader.next() {
        guard field.number == 100 else { continue }
        return UInt64(bitPattern: try ProtobufReader.int64(1, in: field.buffer()))
      }
      return nil
    }
  }
}
