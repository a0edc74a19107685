public import ApusBase

/// etcd's Raft snapshot file. It holds the index at which the Raft log may begin, and the
/// membership at that index in the format of the v2 store. Apus itself needs none.
///
/// `snappb.Snapshot {crc 1: CRC-32C of data, data 2: raftpb.Snapshot}`
public struct RaftSnapshotFile: Equatable, Sendable {
  public var snapshot: Snapshot

  /// The name of the file for a position: `<term>-<index>.snap`, 16 hexadecimal digits each.
  public static func name(_ position: SnapshotMetadata) -> String {
    "\(position.term.paddedHex)-\(position.index.paddedHex).snap"
  }

  /// Nil if `name` is not that of such a file.
  public static func index(inName name: String) -> LogIndex? {
    let parts = name.split { $0 == "-" || $0 == "." }
    return parts.count == 3 && parts[2] == "snap" ? LogIndex(parts[1], radix: 16) : nil
  }

  public init(_ snapshot: Snapshot) { self.snapshot = snapshot }

  public func encoded() -> Bytes {
    let data = snapshot.encoded()
    var writer = ProtobufWriter(reserving: data.count + 16)
    writer.field(1, always: UInt64(CRC32C.extend(0, data)))
    writer.field(2, content: data)
    return writer.bytes
  }

  /// - Throws: ``WireError`` if the file is corrupt.
  public init(_ file: Bytes) throws(WireError) {
    snapshot = try file.withBuffer(Self.decode)
  }

  private static func decode(_ file: UnsafeRawBufferPointer) throws(WireError) -> Snapshot {
    var checksum: UInt64 = 0
    var data = UnsafeRawBufferPointer(start: nil, count: 0)
    var reader = WireReader(file, "snappb.Snapshot")
    while let field = try reader.next() {
      switch field.number {
      case 1: checksum = try field.uint64()
      case 2: data = try field.buffer()
      default: break
      }
    }
    guard !data.isEmpty, checksum == UInt64(CRC32C.extend(0, data)) else {
      throw .badChecksum("snappb.Snapshot")
    }
    return try Snapshot(decoding: data)
  }
}
