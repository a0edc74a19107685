import ApusBase
import ApusCommandKit
import Glibc

/// Reads a file or a pipe piece by piece as UTF-8. UTF-16 is converted as a whole.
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
    var bytes = try read()
    hasEnded = bytes.isEmpty
    guard exchange(&isAtStart, with: false), TextFile.isUTF16(bytes) || bytes.prefix(4).contains(0)
    else { return bytes }
    while !isAtEnd, TextFile.isUTF16(bytes) { bytes += try read() }
    guard let text = TextFile.decode(bytes) else {
      throw CommandFailure(CommandFailure.Code.invalidInput, "\(name): \(TextFile.wrongEncoding)")
    }
    return Bytes(text.utf8)
  }

  /// A terminal would wait for more input if it were read again after its end.
  private func read() throws(CommandFailure) -> Bytes {
    if isAtEnd { return [] }
    do {
      let bytes = try file.read(Self.pieceBytes)
      isAtEnd = bytes.count < Self.pieceBytes
      progress.advance(bytes.count)
      return bytes
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "read \(name): \(error.reason)")
    }
  }
}
