public import ApusBase
import ApusStorage

/// The key-value pairs (rows) of a range, encoded as the `kvs` fields of a RangeResponse.
///
/// They are kept in pieces of bounded size, so a large response is neither reallocated as it grows
/// nor joined at the end, and needs no allocation per row.
public struct EncodedRows: Equatable, Sendable {
  /// A piece is closed before it grows beyond this, unless a single row is larger.
  static let pieceBytes = 256 << 10

  /// Pieces that are full.
  private(set) var closed: [Bytes] = []
  /// The piece being filled.
  private(set) var open: Bytes = []
  public private(set) var count = 0
  public private(set) var byteCount = 0

  public init() {}

  public var isEmpty: Bool { count == 0 }

  var pieces: [Bytes] { isEmpty ? [] : closed + [open] }

  /// Adds an encoded mvccpb.KeyValue.
  ///
  /// - Parameter following: how many more rows of about this size are expected.
  mutating func append(_ row: RecordParts, following: Int = 0) {
    let size = row.byteCount
    let bytes = FieldSize.content(size)
    makeRoom(for: bytes, following)
    beginField(2, size)
    open.append(contentsOf: row.head)
    if !row.value.isEmpty {
      beginField(5, row.value.count)
      open.append(contentsOf: row.value)
      if !row.tail.isEmpty { open.append(contentsOf: row.tail) }
    }
    count += 1
    byteCount += bytes
  }

  mutating func append(_ row: Bytes) { row.withUnsafeBytes { append(RecordParts(head: $0)) } }

  mutating func append(contentsOf more: EncodedRows) {
    guard !more.isEmpty else { return }
    if !isEmpty { closed.append(open) }
    closed += more.closed
    open = more.open
    count += more.count
    byteCount += more.byteCount
  }

  /// The rows one by one.
  public var records: [Bytes] { pieces.flatMap(Self.records) }

  private static func records(in piece: Bytes) -> [Bytes] {
    piece.withUnsafeBytes { bytes in
      var reader = ProtobufReader(bytes)
      var records: [Bytes] = []
      while let field = try? reader.next(), let record = try? field.bytes() {
        records.append(record)
      }
      return records
    }
  }

  @inline(__always)
  private mutating func beginField(_ number: UInt8, _ byteCount: Int) {
    open.append(number << 3 | 2)
    var rest = byteCount
    while rest >= 0x80 {
      open.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    open.append(UInt8(truncatingIfNeeded: rest))
  }

  @inline(__always)
  private mutating func makeRoom(for bytes: Int, _ following: Int) {
    if open.isEmpty {
      let rows = min(following, Self.pieceBytes / bytes)
      open.reserveCapacity(max(bytes, min(bytes + rows * (bytes + 8), Self.pieceBytes)))
    } else if open.count + bytes > Self.pieceBytes {
      closed.append(open)
      // The response is large, so allocate the next piece at its full size.
      open = []
      open.reserveCapacity(max(bytes, Self.pieceBytes))
    }
  }
}
