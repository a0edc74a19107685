import ApusBase
import ApusCommandKit
import CApusZlib
import Glibc

/// Reads the lines of an audit log, which may be compressed, torn, or mixed with other output.
enum AuditFile {
  /// This cannot occur within a line, because quotes in texts are escaped.
  private static let lineStart = Bytes(#"{"time":""#.utf8)
  /// More than a member buffers, and so more than any line.
  private static let lineBytesMax = 16 << 20

  /// - Returns: the number of damaged lines.
  static func read(_ path: String, each: (JSONValue) -> Void) throws(CommandFailure) -> Int {
    var (intact, damaged) = (0, 0)
    let isComplete = try readLines(path) { bytes in
      var line = parse(bytes[...])
      if line == nil {
        // A torn line has no end, so the next one may follow it directly.
        let start = bytes.indices.last { bytes[$0...].starts(with: lineStart) } ?? 0
        line = parse(bytes[start...])
        if line == nil || bytes[..<start].contains(lineStart[0]) { damaged += 1 }
      }
      guard let line, line["time"] != nil else { return }
      intact += 1
      each(line)
    }
    // A single damaged line is what a crash can leave of a new file.
    guard intact > 0 || damaged <= 1 else {
      throw CommandFailure(
        CommandFailure.Code.invalidInput,
        "\(path.printable) is not an audit log in UTF-8, with one JSON object in each line")
    }
    return max(damaged, isComplete ? 0 : 1)
  }

  private static func parse(_ bytes: ArraySlice<UInt8>) -> JSONValue? {
    JSONValue(parsing: String(decoding: bytes, as: UTF8.self))
  }

  /// - Returns: false if compressed data is damaged or cut off.
  private static func readLines(_ path: String, each: (Bytes) -> Void) throws(CommandFailure)
    -> Bool
  {
    let name = path.printable
    // zlib passes a file through that is not compressed (zlib.h, `gzread`).
    guard let file = gzopen(path, "rbe") else {
      throw CommandFailure(CommandFailure.Code.error, "\(SystemCallError("open", name))")
    }
    defer { gzclose(file) }
    let size = FileSystem.estimatedBytes(path)
    let bar = ProgressBar(
      "reading \(name)", total: size, write: size > 0 ? ProgressBar.terminal : nil)
    defer { bar.clear() }
    var (piece, line, offset) = (Bytes(repeating: 0, count: 1 << 16), Bytes(), 0)
    while case let count = gzread(file, &piece, 1 << 16), count > 0 {
      let parts = piece[..<Int(count)].split(
        separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      for (index, part) in parts.enumerated() {
        if !line.isEmpty, index > 0 || line.count > lineBytesMax { each(exchange(&line, with: [])) }
        line += part
      }
      let reached = max(offset, Int(gzoffset(file)))
      bar.advance(reached - exchange(&offset, with: reached))
    }
    var error = Z_OK
    gzerror(file, &error)
    guard error != Z_ERRNO else {
      throw CommandFailure(CommandFailure.Code.error, "\(SystemCallError("read", name))")
    }
    if !line.isEmpty { each(line) }
    return error == Z_OK
  }
}
