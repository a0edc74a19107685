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
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return [] }
    defer { close(descriptor) }
    var chunk = [UInt8](repeating: 0, count: 256 * 1024)
    var lines: [Line] = []
    while true {
      let count = pread(descriptor, &chunk, chunk.count, offset)
      if count <= 0 { return lines }
      offset += count
      let texts = chunk.withUnsafeBytes { bytes in
        splitter.split(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
      }
      for text in texts { lines.append(line(text)) }
    }
  }

  private mutating func line(_ text: String) -> Line {
    if let range = text.firstRange(of: "\"ts\":\"") {
      stamp = String(text[range.upperBound...].prefix { $0 != "\"" })
    }
    return Line(member: member, stamp: stamp, text: text)
  }
}
