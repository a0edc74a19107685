// A segment's content is one protobuf message, which docs/formats/backup.md defines.

public import ApusBase
import RaftActor
import StoreActor

extension Segment {
  /// Stops a damaged file from filling the memory. The archiver's segments are far smaller.
  private static let contentBytesMax = 1 << 30
  /// Content is compressed in pieces that stay in the CPU's cache.
  private static let pieceBytes = 256 << 10

  /// The bytes of the file.
  public func encoded() -> Bytes {
    let encoder = ArchiveEncoder(path: name.path)
    var file: Bytes = []
    var writer = ProtobufWriter(reserving: 2 * Self.pieceBytes)
    writer.field(1, UInt64(previousMark.rawValue))
    writer.field(2, signed: Int64(settings.maxLearners))
    writer.field(3, signed: settings.leaseTTLMin)
    writer.field(9, UInt64(settings.imitatesOldestEtcd ? 0 : 1))
    for hash in hashes { writer.field(4, always: hash.encoded) }
    for batch in batches {
      for entry in batch.entries {
        writer.lengthPrefix(5, entry.encodedCount)
        entry.encode(into: &writer)
        if let checksum = checksums[entry.index] { writer.field(8, always: UInt64(checksum)) }
        guard writer.bytes.count >= Self.pieceBytes else { continue }
        file += encoder.encode(writer.bytes, isLast: false)
        writer = ProtobufWriter(reserving: 2 * Self.pieceBytes)
      }
      writer.field(6, always: UInt64(bitPattern: batch.time))
      writer.field(7, always: UInt64(bitPattern: batch.revision))
    }
    file += encoder.encode(writer.bytes, isLast: true)
    return file
  }

  /// Reads a file, and checks that it holds the entries that its name announces.
  public init(decoding file: Bytes, name: SegmentName) throws(ArchiveError) {
    self.init(
      name: name, previousMark: .unknown, settings: ApplySettings(maxLearners: 0, leaseTTLMin: 0),
      hashes: [], batches: [])
    do {
      try Self.content(of: file, path: name.path).withUnsafeBytes { try read($0) }
    } catch let error as ArchiveError {
      throw error
    } catch {
      throw .damaged(path: name.path, reason: "its content is malformed (\(error))")
    }
  }

  private static func content(of file: Bytes, path: String) throws -> Bytes {
    let decoder = ArchiveDecoder(path: path)
    var content: Bytes = []
    try decoder.decode(file) { piece in
      guard content.count + piece.count <= contentBytesMax else {
        throw ArchiveError.damaged(path: path, reason: "its content exceeds 1 GiB")
      }
      content.append(contentsOf: piece)
    }
    try decoder.finish()
    return content
  }

  private mutating func read(_ content: UnsafeRawBufferPointer) throws {
    let mismatch = ArchiveError.damaged(
      path: name.path, reason: "its entries are not those that its name announces")
    var reader = ProtobufReader(content)
    var (entries, time, next) = ([Entry](), ArchiveTime(0), name.first)
    settings.imitatesOldestEtcd = true
    while let field = try reader.next() {
      switch field.number {
      case 1: previousMark = EntryMark(rawValue: UInt32(truncatingIfNeeded: try field.uint64()))
      case 2: settings.maxLearners = Int(try field.int64())
      case 3: settings.leaseTTLMin = try field.int64()
      case 9: settings.imitatesOldestEtcd = try field.uint64() == 0
      case 4: hashes.append(try KeyValueHash(decoding: try field.buffer()))
      case 5:
        let entry = try Entry(decoding: try field.buffer())
        guard entry.index == next else { throw mismatch }
        entries.append(entry)
        next += 1
      case 6: time = try field.int64()
      case 7:
        guard !entries.isEmpty else { throw mismatch }
        batches.append(AppliedBatch(entries: entries, time: time, revision: try field.int64()))
        entries = []
      case 8: checksums[next - 1] = UInt32(truncatingIfNeeded: try field.uint64())
      default: break
      }
    }
    guard entries.isEmpty, let last = batches.last, last.lastIndex == name.last.index,
      last.revision == name.last.revision
    else { throw mismatch }
  }
}

extension KeyValueHash {
  fileprivate var encoded: Bytes {
    var writer = ProtobufWriter()
    writer.field(1, signed: revision)
    writer.field(2, signed: compactRevision)
    writer.field(3, UInt64(hash))
    return writer.bytes
  }

  fileprivate init(decoding message: UnsafeRawBufferPointer) throws {
    self.init(
      hash: UInt32(truncatingIfNeeded: try ProtobufReader.int64(3, in: message)),
      revision: try ProtobufReader.int64(1, in: message),
      compactRevision: try ProtobufReader.int64(2, in: message))
  }
}
