import ApusBase
import StoreActor

/// Writes that wait for their way into the log, in a line for each client.
///
/// The log is written, sent and applied in its order. So no more is let in than keeps disks and network busy
/// (``ServerSettings/writeWindowBytes``), and of one client no more than its share (``WriteShares``). The rest waits here,
/// where a small write need not stand behind megabytes of somebody else.
/// Lines have their turns by bytes: deficit round robin (Shreedhar and Varghese, 1995).
struct HeldWrites {
  struct Write {
    let id: UInt64
    let entry: Bytes
  }

  private final class Line {
    let client: ClientIdentity
    var writes = FirstInFirstOut<Write>()
    var bytes = 0
    /// What it may still send in this round; below 0 after a large write.
    var credit = HeldWrites.bytesPerRound

    init(_ client: ClientIdentity) { self.client = client }
  }

  private static let bytesPerRound = 4 << 10

  private var lines: [ClientIdentity: Line] = [:]
  private var round: [Line] = []
  private var position = 0
  private(set) var count = 0
  private(set) var bytes = 0

  var isEmpty: Bool { count == 0 }

  func bytes(of client: ClientIdentity) -> Int { isEmpty ? 0 : lines[client]?.bytes ?? 0 }

  mutating func add(_ write: Write, of client: ClientIdentity) {
    let line = lines[client] ?? begin(client)
    line.writes.append(write)
    line.bytes += write.entry.count
    bytes += write.entry.count
    count += 1
  }

  private mutating func begin(_ client: ClientIdentity) -> Line {
    let line = Line(client)
    lines[client] = line
    round.append(line)
    return line
  }

  /// Takes out the write whose turn it is. Those of one client come in their order.
  ///
  /// - Parameter mayGo: false for a client whose line is to be passed over.
  mutating func next(
    where mayGo: (ClientIdentity) -> Bool = { _ in true }
  ) -> (write: Write, client: ClientIdentity)? {
    var passedOver = 0
    while passedOver < round.count {
      let line = round[position]
      if !mayGo(line.client) {
        passedOver += 1
      } else if line.credit > 0 {
        return (takeFirst(of: line), line.client)
      } else {
        line.credit += Self.bytesPerRound
        passedOver = 0
      }
      position = (position + 1) % round.count
    }
    return nil
  }

  private mutating func takeFirst(of line: Line) -> Write {
    guard let write = line.writes.popFirst() else { preconditionFailure("an empty line has ended") }
    line.credit -= write.entry.count
    line.bytes -= write.entry.count
    bytes -= write.entry.count
    count -= 1
    if line.writes.count == 0 { end(line) }
    return write
  }

  /// The last one of the round takes the place of a line that is empty.
  private mutating func end(_ line: Line) {
    lines[line.client] = nil
    round[position] = round[round.count - 1]
    round.removeLast()
    if position == round.count { position = 0 }
  }
}
