import ApusBase
import Glibc

/// Reads the end of a log file, and what is appended to it.
struct LogTail {
  struct Line: Equatable {
    let member: Int
    /// The time stamp, or that of the line before.
    let stamp: String
    let text: String
  }

  /// The most that is read back for the first lines.
  private static let tailBytesMax = 16 << 20

  let member: Int
  let path: String
  private var offset = 0
  private var identity: FileIdentity?
  private var stamp = ""
  private var splitter = LineSplitter()

  init(member: Int, path: String) {
    self.member = member
    self.path = path
  }

  /// Lines of several members, by time; each member's own lines keep their order.
  static func inOrder(_ lines: [Line]) -> [Line] {
    lines.enumerated()
      .sorted { ($0.element.stamp, $0.offset) < ($1.element.stamp, $1.offset) }
      .map(\.element)
  }

  mutating func lastLines(_ count: Int) -> [Line] {
    guard let status = try? FileStatus(path) else { return [] }
    identity = status.identity
    offset = max(0, status.byteCount - Self.tailBytesMax)
    let startsInside = offset > 0
    var lines = read()
    if startsInside && !lines.isEmpty { lines.removeFirst() }
    return lines.suffix(count)
  }

  mutating func newLines() -> [Line] {
    guard let status = try? FileStatus(path) else { return [] }
    // The launcher has begun a new file, or somebody has emptied this one.
    if status.identity != identity || status.byteCount < offset {
      identity = status.identity
      offset = 0
    }
    return status.byteCount == offset ? [] : read()
  }

  private mutating func read() -> [Line] {
    guard let file = try? File(path, O_RDONLY) else { return [] }
    var lines: [Line] = []
    while let chunk = try? file.read(256 << 10, at: offset), !chunk.isEmpty {
      offset += chunk.count
      for text in chunk.withUnsafeBytes({ splitter.split($0) }) { lines.append(line(text)) }
    }
    return lines
  }

  private mutating func line(_ text: String) -> Line {
    if let range = text.firstRange(of: "\"ts\":\"") {
      stamp = String(text[range.upperBound...].prefix { $0 != "\"" })
    }
    return Line(member: member, stamp: stamp, text: text)
  }
}
