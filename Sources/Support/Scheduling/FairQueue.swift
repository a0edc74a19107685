import ApusBase

/// A queue for each client, served by deficit round-robin (Shreedhar and Varghese, 1995): clients
/// get equal shares of the cost, and each client's elements stay in order.
///
/// With the default quantum and cost this is plain round-robin.
public struct FairQueue<Client: Hashable, Element>: ~Copyable {
  private final class Line {
    let client: Client
    var elements = FirstInFirstOut<(element: Element, cost: Int)>()
    /// What the client may still take in this round. It is negative after a costly element.
    var credit: Int

    init(_ client: Client, credit: Int) { (self.client, self.credit) = (client, credit) }
  }

  private let quantum: Int
  private var lines: [Client: Line] = [:]
  private var turns = FirstInFirstOut<Line>()

  /// - Parameter quantum: the cost that a client may take in one round.
  public init(quantum: Int = 1) { self.quantum = quantum }

  public var isEmpty: Bool { lines.isEmpty }

  public func contains(_ client: Client) -> Bool { !isEmpty && lines[client] != nil }

  public func hasFirst(where isReady: (Element) -> Bool) -> Bool {
    !isEmpty && lines.values.contains { $0.elements.first.map { isReady($0.element) } == true }
  }

  public mutating func append(_ element: Element, cost: Int = 1, of client: Client) {
    line(of: client).elements.append((element, cost))
  }

  /// Puts back work that did not finish in its turn.
  public mutating func prepend(_ element: Element, cost: Int = 1, of client: Client) {
    line(of: client).elements.prepend((element, cost))
  }

  private mutating func line(of client: Client) -> Line {
    if let line = lines[client] { return line }
    let line = Line(client, credit: quantum)
    lines[client] = line
    turns.append(line)
    return line
  }

  /// Removes the first element of the client whose turn it is.
  ///
  /// - Parameters:
  ///   - isReady: false for a first element that must wait. Its client is skipped.
  ///   - isVoid: true for one that is discarded, which costs its client nothing.
  public mutating func popFirst(
    where isReady: (Element) -> Bool = { _ in true },
    dropping isVoid: (Element) -> Bool = { _ in false }
  ) -> (element: Element, client: Client)? {
    var skipped = 0
    while skipped < lines.count, let line = turns.popFirst() {
      guard let first = line.elements.first else { preconditionFailure("empty lines are removed") }
      if isVoid(first.element) {
        _ = line.elements.popFirst()
        putBack(line)
      } else if !isReady(first.element) {
        skipped += 1
        turns.append(line)
      } else {
        defer { putBack(line) }
        skipped = 0
        guard line.credit > 0 else { continue }
        line.credit -= first.cost
        return line.elements.popFirst().map { ($0.element, line.client) }
      }
    }
    return nil
  }

  /// A client's turn lasts as long as its credit.
  private mutating func putBack(_ line: Line) {
    guard line.elements.count > 0 else { return lines[line.client] = nil }
    guard line.credit <= 0 else { return turns.prepend(line) }
    line.credit += quantum
    turns.append(line)
  }

  /// Replaces every element, and removes those for which `transform` returns nil.
  public mutating func update(_ transform: (Element) -> Element?) {
    for _ in 0..<turns.count {
      guard let line = turns.popFirst() else { break }
      for _ in 0..<line.elements.count {
        guard let (old, cost) = line.elements.popFirst(), let new = transform(old) else { continue }
        line.elements.append((new, cost))
      }
      if line.elements.count == 0 { lines[line.client] = nil } else { turns.append(line) }
    }
  }
}
