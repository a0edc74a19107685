import Base

/// Reads for which a slice had no time left, in a line for each reader. The lines take turns.
struct ReadLines {
  /// Reads that came together stay in their batch's memory.
  private var lines: [ClientIdentity: FirstInFirstOut<ArraySlice<StoreRead>>] = [:]
  private var turns = FirstInFirstOut<ClientIdentity>()

  var isEmpty: Bool { lines.isEmpty }

  func hasLine(_ reader: ClientIdentity) -> Bool { !isEmpty && lines[reader] != nil }

  mutating func append(_ reads: ArraySlice<StoreRead>, of reader: ClientIdentity) {
    if !hasLine(reader) { turns.append(reader) }
    lines[reader, default: FirstInFirstOut()].append(reads)
  }

  /// The first reads of the reader whose turn it is. To be followed by ``endTurn(of:rest:)``.
  mutating func beginTurn() -> (reader: ClientIdentity, reads: ArraySlice<StoreRead>)? {
    guard let reader = turns.popFirst(), let reads = lines[reader]?.popFirst() else { return nil }
    return (reader, reads)
  }

  /// - Parameter rest: those that were not served.
  mutating func endTurn(of reader: ClientIdentity, rest: ArraySlice<StoreRead>) {
    if !rest.isEmpty { lines[reader]?.prepend(rest) }
    if lines[reader]?.count == 0 { lines[reader] = nil } else { turns.append(reader) }
  }

  /// Looks at all that wait.
  mutating func remove(_ ids: Set<UInt64>) {
    var rest = ReadLines()
    while let reader = turns.popFirst() {
      while let reads = lines[reader]?.popFirst() {
        let isTouched = reads.contains { ids.contains($0.id) }
        let kept = isTouched ? reads.filter { !ids.contains($0.id) }[...] : reads
        if !kept.isEmpty { rest.append(kept, of: reader) }
      }
    }
    self = rest
  }
}
