// What all files of an archive share: a header, and one Zstandard frame with a checksum.

public import ApusBase
import CApusZstd

/// The format's number and the file's own path, in a frame that `zstd -d` skips (RFC 8878, 3.1.2).
enum ArchiveHeader {
  static let format: UInt32 = 2
  private static let skippableFrame: UInt32 = 0x184D_2A50
  private static let signature = Bytes("APUS".utf8)

  static func bytes(path: String, format: UInt32 = ArchiveHeader.format) -> Bytes {
    let content = signature + littleEndian(format) + path.utf8
    return littleEndian(skippableFrame) + littleEndian(UInt32(content.count)) + content
  }

  /// Explains why the first bytes of a file are not those of ``bytes(path:format:)``.
  static func mismatch(_ found: Bytes, path: String) -> ArchiveError {
    guard found.count >= 16, found.starts(with: littleEndian(skippableFrame)),
      found[8..<12].elementsEqual(signature)
    else { return .damaged(path: path, reason: "it does not begin like a backup file") }
    let number = found[12..<16].reversed().reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
    if number > format { return .newerFormat(path: path, format: number) }
    return .damaged(path: path, reason: "its header has another name. Was the file renamed?")
  }

  private static func littleEndian(_ number: UInt32) -> Bytes {
    withUnsafeBytes(of: number.littleEndian) { Bytes($0) }
  }
}

/// Turns content into the bytes of an archive file, piece by piece.
public final class ArchiveEncoder {
  /// The fastest regular level, because compression shares the CPU with requests.
  private static let level: Int32 = 1

  private let context: OpaquePointer
  private var header: Bytes

  public init(path: String) {
    guard let context = ZSTD_createCCtx() else { fatalError("out of memory for compression") }
    self.context = context
    header = ArchiveHeader.bytes(path: path)
    ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, Self.level)
    ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1)
  }

  deinit { ZSTD_freeCCtx(context) }

  /// Returns the next bytes of the file. There may be none before the last piece.
  public func encode(_ piece: Bytes, isLast: Bool) -> Bytes {
    var file = header
    header = []
    withZstdBuffers(piece) { (input, output) in
      var isDone = false
      while !isDone {
        output.pos = 0
        let left = ZSTD_compressStream2(
          context, &output, &input, isLast ? ZSTD_e_end : ZSTD_e_continue)
        precondition(ZSTD_isError(left) == 0, "out of memory for compression")
        file.append(contentsOf: UnsafeRawBufferPointer(start: output.dst, count: output.pos))
        isDone = isLast ? left == 0 : input.pos == input.size
      }
    }
    return file
  }
}

/// Recovers the content of an archive file, piece by piece. The content is verified only when
/// ``finish()`` has returned.
public final class ArchiveDecoder {
  private let context: OpaquePointer
  private let path: String
  private let expectedHeader: Bytes
  private var header: Bytes = []
  private var isComplete = false

  public init(path: String) {
    guard let context = ZSTD_createDCtx() else { fatalError("out of memory for decompression") }
    self.context = context
    self.path = path
    expectedHeader = ArchiveHeader.bytes(path: path)
  }

  deinit { ZSTD_freeDCtx(context) }

  /// Passes the content of the file's next bytes to `emit`, in pieces of at most 128 KiB.
  ///
  /// - Throws: ``ArchiveError``, or the error of `emit`.
  public func decode(_ piece: Bytes, emit: (UnsafeRawBufferPointer) throws -> Void) throws {
    let headerPart = piece.prefix(expectedHeader.count - header.count)
    header += headerPart
    guard header.count == expectedHeader.count else { return }
    guard header == expectedHeader || header == ArchiveHeader.bytes(path: path, format: 1) else {
      throw ArchiveHeader.mismatch(header, path: path)
    }
    try withZstdBuffers(piece) { (input, output) in
      input.pos = headerPart.count
      // A full output buffer means that zstd may hold more (zstd.h, "Streaming decompression").
      while input.pos < input.size || (output.pos == output.size && !isComplete) {
        guard !isComplete else { throw damaged("other bytes follow its end") }
        output.pos = 0
        let result = ZSTD_decompressStream(context, &output, &input)
        guard ZSTD_isError(result) == 0 else {
          throw damaged(String(cString: ZSTD_getErrorName(result)))
        }
        isComplete = result == 0
        try emit(UnsafeRawBufferPointer(start: output.dst, count: output.pos))
      }
    }
  }

  /// Checks that the file has ended with its checksum.
  public func finish() throws(ArchiveError) {
    guard isComplete else { throw damaged("it is cut short") }
  }

  private func damaged(_ reason: String) -> ArchiveError { .damaged(path: path, reason: reason) }
}

private func withZstdBuffers(
  _ piece: Bytes, _ body: (inout ZSTD_inBuffer, inout ZSTD_outBuffer) throws -> Void
) rethrows {
  try withUnsafeTemporaryAllocation(byteCount: 128 << 10, alignment: 1) { scratch in
    try piece.withUnsafeBytes { source in
      var input = ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: 0)
      var output = ZSTD_outBuffer(dst: scratch.baseAddress, size: scratch.count, pos: 0)
      try body(&input, &output)
    }
  }
}
