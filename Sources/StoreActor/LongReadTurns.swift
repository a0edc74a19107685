import Base

/// The long reads of one client, of which many hold up others no more than one does.
final class ReaderTurns {
  let reader: ClientIdentity?
  /// The number of the last slice that one of them had, or that was had by anybody before the first one came.
  var lastSlice: UInt64

  init(_ reader: ClientIdentity?, lastSlice: UInt64) {
    self.reader = reader
    self.lastSlice = lastSlice
  }
}

/// Long reads under way, and whose turn it is.
struct LongReadTurns {
  /// Of the answers that have grown beyond this, one goes on at a time: long lists then end one after the other,
  /// and not all together with all their rows in memory.
  static let sideBySideBytes = 4 << 20

  /// The id of that one.
  private var ahead: UInt64?
  private(set) var reads: [LongRead] = []
  private var slices: UInt64 = 0

  var isEmpty: Bool { reads.isEmpty }
  var hasReady: Bool { reads.contains(where: \.isReady) }

  /// - Parameter reader: nil = nobody to share turns with.
  mutating func add(_ read: LongRead, of reader: ClientIdentity? = nil) {
    if let reader, let other = reads.first(where: { $0.turns.reader == reader }) {
      read.turns = other.turns
    } else {
      // Behind all that wait: else those who come anew all the time would always be first.
      read.turns = ReaderTurns(reader, lastSlice: slices)
    }
    reads.append(read)
  }

  /// Takes out the next one for a slice: of the reader whose last one is longest ago, the read that has waited longest.
  mutating func takeNext() -> LongRead? {
    var next: (position: Int, lastSlice: UInt64)?
    if !reads.contains(where: { $0.id == ahead }) { ahead = nil }
    for (position, read) in reads.enumerated() where read.isReady {
      guard read.byteCount <= Self.sideBySideBytes || ahead == nil || ahead == read.id else {
        continue
      }
      guard read.turns.lastSlice < next?.lastSlice ?? .max else { continue }
      next = (position, read.turns.lastSlice)
    }
    guard let next else { return nil }
    slices += 1
    let read = reads.remove(at: next.position)
    read.turns.lastSlice = slices
    if read.byteCount > Self.sideBySideBytes { ahead = read.id }
    return read
  }

  /// It has had its slice, and needs more.
  mutating func putBack(_ read: LongRead) { reads.append(read) }

  mutating func removeAll(where isGone: (LongRead) -> Bool) { reads.removeAll(where: isGone) }
}
