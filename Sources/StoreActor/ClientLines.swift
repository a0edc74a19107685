import ApusBase

/// What waits, in a line for each client. The lines take turns.
struct ClientLines<Element> {
  private var lines: [ClientIdentity: FirstInFirstOut<Element>] = [:]
  private var turns = FirstInFirstOut<ClientIdentity>()

  var isEmpty: Bool { lines.isEmpty }

  func hasLine(_ client: ClientIdentity) -> Bool { !isEmpty && lines[client] != nil }

  mutating func append(_ element: Element, of client: ClientIdentity) {
    if !hasLine(client) { turns.append(client) }
    lines[client, default: FirstInFirstOut()].append(element)
  }

  /// For what its turn was too short for.
  mutating func prepend(_ element: Element, of client: ClientIdentity) {
    if !hasLine(client) { turns.append(client) }
    lines[client, default: FirstInFirstOut()].prepend(element)
  }

  /// The first of the line whose turn it is.
  mutating func popFirst() -> (element: Element, client: ClientIdentity)? {
    guard let client = turns.popFirst(), let element = lines[client]?.popFirst() else { return nil }
    if lines[client]?.count == 0 { lines[client] = nil } else { turns.append(client) }
    return (element, client)
  }
}

/// Reads for which a slice had no time left. Those that came together stay in their batch's memory.
typealias ReadLines = ClientLines<ArraySlice<StoreRead>>

extension ReadLines {
  /// Looks at all that wait.
  mutating func remove(_ ids: Set<UInt64>) {
    var rest = ReadLines()
    while let (reads, reader) = popFirst() {
      let isTouched = reads.contains { ids.contains($0.id) }
      let kept = isTouched ? reads.filter { !ids.contains($0.id) }[...] : reads
      if !kept.isEmpty { rest.append(kept, of: reader) }
    }
    self = rest
  }
}
