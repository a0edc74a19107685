import ApusBase

/// Long reads under way, and whose turn it is. Many of one client hold up others no more than one does.
struct LongReadTurns {
  /// Of the answers that have grown beyond this, one goes on at a time: long lists then end one after the other,
  /// and not all together with all their rows in memory.
  static let sideBySideBytes = 4 << 20

  /// The id of that one.
  private var ahead: UInt64?
  private var byID: [UInt64: LongRead] = [:]
  // By id, so that a read that is given up need not be looked for: it is passed over when its turn comes.
  private var ready = ClientLines<UInt64>()
  private var outgrown = ClientLines<UInt64>()

  var isEmpty: Bool { byID.isEmpty }
  var hasReady: Bool { !ready.isEmpty }

  subscript(id: UInt64) -> LongRead? { byID[id] }

  /// In the order of their ids, so that a simulation repeats. Looks at all.
  func reads<Kind: LongRead>(_ kind: Kind.Type) -> [Kind] {
    byID.values.compactMap { $0 as? Kind }.sorted { $0.id < $1.id }
  }

  /// Takes a new read, one that needs another slice, or one in the place of another with its id.
  mutating func add(_ read: LongRead) {
    byID[read.id] = read
    guard read.isReady, !read.isInLine else { return }
    read.isInLine = true
    ready.append(read.id, of: read.reader)
  }

  /// What a read has waited for is there.
  mutating func resume(_ read: LongRead) {
    read.isReady = true
    add(read)
  }

  /// The read whose turn it is. After its slice it is added again, or removed.
  mutating func takeNext() -> LongRead? {
    while let (id, reader) = ready.popFirst() {
      guard let read = byID[id] else { continue }
      if read.byteCount > Self.sideBySideBytes, ahead != id {
        guard ahead == nil else {
          outgrown.append(id, of: reader)
          continue
        }
        ahead = id
      }
      read.isInLine = false
      if read.isReady { return read }
    }
    return nil
  }

  mutating func remove(_ id: UInt64) {
    byID[id] = nil
    guard ahead == id else { return }
    ahead = nil
    while ahead == nil, let (next, reader) = outgrown.popFirst() {
      guard byID[next] != nil else { continue }
      ahead = next
      ready.append(next, of: reader)
    }
  }
}
