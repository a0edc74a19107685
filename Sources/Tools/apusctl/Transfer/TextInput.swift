import ApusBase
import ApusCommandKit
import Glibc

/// Reads a file or a pipe piece by piece as UTF-8. A byte-order mark selects UTF-16.
final class TextInput {
  private static let pieceBytes = 1 << 16

  /// For messages.
  let name: String
  let progress: ProgressBar
  /// Whether the caller has asked for more than there is.
  private(set) var hasEnded = false
  private let file: File
  private var isAtStart = true
  private var isAtEnd = false
  /// That of UTF-16, or else empty.
  private var mark = Bytes()

  /// - Parameter path: `-` is standard input.
  init(_ path: String) throws(CommandFailure) {
    let name = path == "-" ? "standard input" : path.printable
    let file = try Self.open(path, named: name)
    let size = (try? file.byteCount()) ?? 0
    progress = ProgressBar("checking", total: size, write: size > 0 ? ProgressBar.terminal : nil)
    self.name = name
    self.file = file
  }

  private static func open(_ path: String, named name: String) throws(CommandFailure) -> File {
    if path == "-" { return File(unowned: STDIN_FILENO) }
    do { return try File(path, O_RDONLY) } catch {
      throw CommandFailure(CommandFailure.Code.error, "open \(name): \(error.reason)")
    }
  }

  /// Returns no bytes at the end. The caller validates UTF-8, because it can name the line.
  func nextPiece() throws(CommandFailure) -> Bytes {
    var bytes = try read(Self.pieceBytes)
    hasEnded = bytes.isEmpty
    if exchange(&isAtStart, with: false), TextFile.isUTF16(bytes) || bytes.prefix(4).contains(0) {
      mark = Bytes(bytes.prefix(2))
    } else if mark.isEmpty {
      return bytes
    } else {
      bytes = mark + bytes
    }
    // A surrogate pair must stay in one piece.
    let high = mark.first == 0xFF ? bytes.last : bytes.dropLast().last
    if (0xD8...0xDB).contains(high ?? 0) { bytes += try read(2) }
    guard let text = TextFile.decode(bytes) else {
      throw CommandFailure(CommandFailure.Code.invalidInput, "\(name): \(TextFile.wrongEncoding)")
    }
    return Bytes(text.utf8)
  }

  /// A terminal would wait for more input if it were read again after its end.
  private func read(_ count: Int) throws(CommandFailure) -> Bytes {
    if isAtEnd { return [] }
    do {
      let bytes = try file.read(count)
      isAtEnd = bytes.count < count
      progress.advance(bytes.count)
      return bytes
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "read \(name): \(error.reason)")
    }
  }
}
