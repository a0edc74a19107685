import ApusBase

/// A reusable buffer for the frames of the next WAL write.
///
/// `O_DIRECT` writes must consist of whole blocks. So the buffer starts with the already written
/// part of the block in which the new frames begin.
struct WALFrameBuffer: ~Copyable {
  /// The file systems' block size, which is a multiple of every disk's sector size.
  static let blockBytes = 4096

  private var base: UnsafeMutableRawPointer
  private var capacity: Int
  /// Bytes of the first block that are in the log already; fewer than a block.
  private(set) var carried = 0
  private(set) var count = 0
  /// Running checksum of the log, up to and including the last frame.
  var crc: UInt32

  private static let capacityAtRest = 1 << 20
  /// Length field, record type, checksum, tag and length of the data.
  private static let envelopeBytesMax = 8 + 2 + 6 + 6

  init(crc: UInt32) {
    self.crc = crc
    capacity = Self.capacityAtRest
    base = .allocate(byteCount: capacity, alignment: Self.blockBytes)
  }

  deinit { base.deallocate() }

  /// The frames.
  var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base + carried, count: count) }

  /// Returns the frames as whole blocks: preceded by the carried bytes, and padded with zeros.
  /// Valid until the buffer changes.
  mutating func blocks() -> UnsafeRawBufferPointer {
    let end = carried + count
    let whole = Self.roundedUp(end)
    (base + end).initializeMemory(as: UInt8.self, repeating: 0, count: whole - end)
    return UnsafeRawBufferPointer(start: base, count: whole)
  }

  /// Discards the written frames, except for their last partial block. Shrinks the buffer if a
  /// large batch has grown it.
  mutating func didWrite() {
    let end = carried + count
    let kept = end % Self.blockBytes
    if end > kept { base.copyMemory(from: base + (end - kept), byteCount: kept) }
    carried = kept
    count = 0
    if capacity > 4 * Self.capacityAtRest { move(toCapacity: Self.capacityAtRest) }
  }

  /// The next frames begin a file.
  mutating func startFile() {
    precondition(count == 0, "a file starts between batches")
    carried = 0
  }

  /// Loads the WAL's last partial block, in which the next frames begin.
  mutating func carry(_ bytes: UnsafeRawBufferPointer) {
    precondition(count == 0 && bytes.count < Self.blockBytes, "part of a block, between batches")
    if let source = bytes.baseAddress { base.copyMemory(from: source, byteCount: bytes.count) }
    carried = bytes.count
  }

  private static func roundedUp(_ bytes: Int) -> Int { (bytes + blockBytes - 1) & -blockBytes }

  /// - Returns: where its data begins in ``bytes``.
  @discardableResult
  mutating func append(_ entry: Entry) -> Int {
    entry.withHeader { header in entry.data.withUnsafeBytes { append(.entry, header, $0) } }
  }

  mutating func append(_ kind: WALRecord.Kind, _ data: Bytes) {
    _ = data.withUnsafeBytes { append(kind, UnsafeRawBufferPointer(start: nil, count: 0), $0) }
  }

  /// The record that opens a segment and carries the checksum over.
  mutating func appendSegmentStart() { append(.crc, []) }

  /// One frame whose data is `head` followed by `body`.
  /// - Returns: where `body` begins in ``bytes``.
  private mutating func append(
    _ kind: WALRecord.Kind, _ head: UnsafeRawBufferPointer, _ body: UnsafeRawBufferPointer
  ) -> Int {
    crc = CRC32C.extend(CRC32C.extend(crc, head), body)
    let dataCount = head.count + body.count
    reserve(Self.envelopeBytesMax + dataCount + 8)
    let start = base + carried + count
    var output = FieldOutput(.init(start: start + 8, count: Self.envelopeBytesMax + dataCount))
    output.integer(1, always: kind.rawValue)
    output.integer(2, always: UInt64(crc))
    if dataCount > 0 { output.lengthPrefix(3, dataCount) }
    output.raw(head)
    output.raw(body)
    let length = output.count
    let padding = -length & 7
    (start + 8 + length).initializeMemory(as: UInt8.self, repeating: 0, count: padding)
    let top: UInt64 = padding == 0 ? 0 : 0x80 | UInt64(padding)
    start.storeBytes(of: (UInt64(length) | top << 56).littleEndian, as: UInt64.self)
    count += 8 + length + padding
    return count - padding - body.count
  }

  private mutating func reserve(_ more: Int) {
    let needed = Self.roundedUp(carried + count + more)
    if needed > capacity { move(toCapacity: max(2 * capacity, needed)) }
  }

  private mutating func move(toCapacity capacity: Int) {
    let target = UnsafeMutableRawPointer.allocate(
      byteCount: capacity, alignment: Self.blockBytes)
    target.copyMemory(from: base, byteCount: carried + count)
    base.deallocate()
    base = target
    self.capacity = capacity
  }
}
