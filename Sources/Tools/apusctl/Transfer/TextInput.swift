import ApusBase
import ApusCommandKit
import Glibc

/// Reads a file or a pipe piece by piece as UTF-8. A byte-order mark selects the encoding.
final class TextInput {
  private enum Encoding { case utf8, utf16(isBigEndian: Bool) }

  private static let pieceBytes = 1 << 16

  /// For messages.
  let name: String
  let progress: ProgressBar
  /// Whether the caller has asked for more than there is.
  private(set) var hasEnded = false
  private let file: UnsafeMutablePointer<FILE>
  private var encoding: Encoding?
  /// The first half of a surrogate pair that ended the previous piece.
  private var pending: [UInt16] = []

  /// - Parameter path: `-` is standard input.
  init(_ path: String) throws(CommandFailure) {
    let name = path == "-" ? "standard input" : Shown.printable(path)
    guard let file = path == "-" ? fdopen(dup(STDIN_FILENO), "r") : fopen(path, "re") else {
      throw CommandFailure(CommandFailure.Code.error, "\(SystemCallError("open", name))")
    }
    (self.name, self.file) = (name, file)
    let size = (try? FileStatus(descriptor: fileno(file)))?.byteCount ?? 0
    progress = ProgressBar("checking", total: size, write: size > 0 ? ProgressBar.terminal : nil)
  }

  deinit { fclose(file) }

  /// Returns no bytes at the end. The caller validates UTF-8, because it can name the line.
  func nextPiece() throws(CommandFailure) -> Bytes {
    var bytes = Bytes(repeating: 0, count: Self.pieceBytes)
    let count = fread(&bytes, 1, Self.pieceBytes, file)
    guard ferror(file) == 0 else {
      throw CommandFailure(CommandFailure.Code.error, "\(SystemCallError("read", name))")
    }
    bytes.removeLast(Self.pieceBytes - count)
    progress.advance(count)
    hasEnded = count == 0
    if encoding == nil { encoding = try encoding(of: bytes) }
    guard case .utf16(let isBigEndian) = encoding else { return bytes }

    var units = exchange(&pending, with: [])
    for index in stride(from: 1, to: count, by: 2) {
      let unit = UInt16(bytes[index - 1]) << 8 | UInt16(bytes[index])
      units.append(isBigEndian ? unit : unit.byteSwapped)
    }
    if count == Self.pieceBytes, units.last.map(UTF16.isLeadSurrogate) == true {
      pending = [units.removeLast()]
    }
    guard count % 2 == 0, let text = String(validating: units, as: UTF16.self) else {
      throw wrongEncoding("has the byte-order mark of UTF-16, but is not valid UTF-16")
    }
    return Bytes(text.utf8)
  }

  private func encoding(of start: Bytes) throws(CommandFailure) -> Encoding {
    if !start.starts(with: [0xff, 0xfe, 0, 0]) {
      if start.starts(with: [0xff, 0xfe]) { return .utf16(isBigEndian: false) }
      if start.starts(with: [0xfe, 0xff]) { return .utf16(isBigEndian: true) }
    }
    guard !start.prefix(4).contains(0) else {
      throw wrongEncoding("is binary, UTF-32, or UTF-16 without a byte-order mark")
    }
    return .utf8
  }

  private func wrongEncoding(_ problem: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.invalidInput, "\(name) \(problem). Save it as UTF-8 text")
  }
}
