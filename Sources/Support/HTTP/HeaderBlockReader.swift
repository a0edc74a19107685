/// Rewrites a client's long header blocks before nghttp2 sees them.
///
/// nghttp2 closes the connection, failing all its calls, if a field exceeds 64 KiB or a block has
/// more than nine frames. So a block that spans several frames is buffered here, and forwarded in
/// as few frames as possible. An oversized block is split into several complete blocks, without its
/// long fields. The dynamic table (RFC 7541), which later blocks refer to, ends up as it would with
/// the original block.
struct HeaderBlockReader {
  enum Part: Equatable {
    /// A range of the input to forward unchanged.
    case bytes(Range<Int>)
    /// Frames to forward instead of the input. `isTooLarge` means that the block exceeded the
    /// limit.
    case frames([UInt8], isTooLarge: Bool)
    /// A protocol violation that closes the connection.
    case violation(String)
  }

  private struct Block {
    let stream: [UInt8]
    let flags: UInt8
    var bytes: [UInt8] = []
    /// Whether the first frame's padding and priority have been removed (RFC 9113, 6.2).
    var isTrimmed = false
    var isLast = false
  }

  /// The maximum size of a buffered block, counting 32 bytes of overhead per frame. Go's server
  /// accepts the same size over TLS.
  static let blockBytesMax = 1 << 20
  private static let frameBytesMax = 16_384
  private static let headBytes = 9

  private enum Flag {
    static let endStream: UInt8 = 1
    static let endHeaders: UInt8 = 4
    static let padded: UInt8 = 8
    static let priority: UInt8 = 32
  }

  private let fieldsBytesMax: Int
  /// The remaining bytes of the current frame or, initially, of the client's preface.
  private var left = 24
  /// A partly received frame header.
  private var head: [UInt8] = []
  private var block: Block?
  private var collectedBytes = 0

  /// - Parameter fieldsBytesMax: a larger block makes the request too large.
  init(fieldsBytesMax: Int) { self.fieldsBytesMax = fieldsBytesMax }

  /// Bytes that are held here.
  var heldBytes: Int { block?.bytes.count ?? 0 }

  /// Returns the part that starts at `at`, and advances `at` past it. Returns nil at the end of the
  /// input.
  mutating func next(in bytes: UnsafeRawBufferPointer, at: inout Int) -> Part? {
    let start = at
    while at < bytes.count {
      if left > 0 {
        let count = min(left, bytes.count - at)
        if block != nil { block?.bytes.append(contentsOf: bytes[at..<at + count]) }
        at += count
        left -= count
        if block != nil, left == 0, let part = frameEnded() { return part }
      } else if block == nil, head.isEmpty, bytes.count - at >= Self.headBytes,
        !Self.beginsLongBlock(type: bytes[at + 3], flags: bytes[at + 4])
      {
        left = Self.length(bytes[at], bytes[at + 1], bytes[at + 2])
        at += Self.headBytes
      } else if start < at, block == nil {
        return .bytes(start..<at)
      } else {
        let count = min(Self.headBytes - head.count, bytes.count - at)
        head.append(contentsOf: bytes[at..<at + count])
        at += count
        guard head.count == Self.headBytes else { return nil }
        if let part = frameBegins() { return part }
      }
    }
    return start < at && block == nil ? .bytes(start..<at) : nil
  }

  private static func length(_ first: UInt8, _ second: UInt8, _ third: UInt8) -> Int {
    Int(first) << 16 | Int(second) << 8 | Int(third)
  }

  private static func beginsLongBlock(type: UInt8, flags: UInt8) -> Bool {
    type == 1 && flags & Flag.endHeaders == 0
  }

  /// Handles a frame header that arrived in pieces, or that belongs to a long block.
  private mutating func frameBegins() -> Part? {
    defer { head.removeAll(keepingCapacity: true) }
    let (type, flags, stream) = (head[3], head[4], Array(head[5...]))
    left = Self.length(head[0], head[1], head[2])
    if let block {
      // Only CONTINUATION frames of the same stream may follow (RFC 9113, 6.10).
      guard type == 9, stream == block.stream else { return .violation("truncated header block") }
      self.block?.isLast = flags & Flag.endHeaders != 0
    } else if Self.beginsLongBlock(type: type, flags: flags) {
      block = Block(stream: stream, flags: flags)
      collectedBytes = 0
    } else {
      return .frames(head, isTooLarge: false)
    }
    collectedBytes += left + 32
    guard left <= Self.frameBytesMax, collectedBytes <= Self.blockBytesMax else {
      return .violation("too_much_metadata")
    }
    return left == 0 ? frameEnded() : nil
  }

  /// A frame of the long block is complete.
  private mutating func frameEnded() -> Part? {
    guard var block else { return nil }
    if !block.isTrimmed {
      guard let fields = Self.fields(of: block) else { return .violation("malformed HEADERS") }
      self.block?.bytes = fields
      self.block?.isTrimmed = true
      block.bytes = fields
    }
    guard block.isLast else { return nil }
    self.block = nil
    guard block.bytes.count > fieldsBytesMax else {
      return .frames(Self.frames(of: block), isTooLarge: false)
    }
    guard let pieces = HeaderFieldScanner.pieces(of: block.bytes, bytesMax: Self.frameBytesMax)
    else { return .violation("malformed header block") }
    var frames: [UInt8] = []
    for (index, piece) in pieces.enumerated() {
      let ends = index == pieces.count - 1 ? block.flags & Flag.endStream : 0
      Self.append(piece[...], type: 1, flags: Flag.endHeaders | ends, block.stream, to: &frames)
    }
    return .frames(frames, isTooLarge: true)
  }

  /// The first frame without padding and priority.
  private static func fields(of block: Block) -> [UInt8]? {
    var rest = block.bytes[...]
    if block.flags & Flag.padded != 0 {
      guard let padding = rest.popFirst(), Int(padding) <= rest.count else { return nil }
      rest.removeLast(Int(padding))
    }
    if block.flags & Flag.priority != 0 {
      guard rest.count >= 5 else { return nil }
      rest.removeFirst(5)
    }
    return Array(rest)
  }

  private static func frames(of block: Block) -> [UInt8] {
    var frames: [UInt8] = []
    var at = 0
    repeat {
      let end = min(at + frameBytesMax, block.bytes.count)
      let ends = end == block.bytes.count ? Flag.endHeaders : 0
      append(
        block.bytes[at..<end], type: at == 0 ? 1 : 9,
        flags: at == 0 ? ends | block.flags & Flag.endStream : ends, block.stream, to: &frames)
      at = end
    } while at < block.bytes.count
    return frames
  }

  private static func append(
    _ payload: ArraySlice<UInt8>, type: UInt8, flags: UInt8, _ stream: [UInt8],
    to frames: inout [UInt8]
  ) {
    let count = payload.count
    frames += [UInt8(count >> 16), UInt8(count >> 8 & 255), UInt8(count & 255), type, flags]
    frames += stream
    frames += payload
  }
}

/// Finds where the fields of a header block begin and end, without decoding them (RFC 7541, 6).
enum HeaderFieldScanner {
  /// A longer encoded field cannot fit into the dynamic table, because the table holds 4,096 bytes
  /// and Huffman coding uses at most 30 bits per byte.
  private static let fieldBytesMax = 15_500
  /// Enters a field that is larger than the table, which empties it (RFC 7541, 4.4).
  private static let tableBreaker: [UInt8] =
    [0x40, 1, UInt8(ascii: "x"), 0x7f, 0x81, 0x1f] + Array(repeating: 0x78, count: 4096)

  /// Splits a block into several, omitting fields that are too long for a frame. Returns nil if the
  /// block is malformed.
  static func pieces(of block: [UInt8], bytesMax: Int) -> [[UInt8]]? {
    var pieces: [[UInt8]] = [[]]
    var at = 0
    while at < block.count {
      let start = at
      guard let entersTable = skipField(block, &at) else { return nil }
      let field: ArraySlice<UInt8>
      if at - start <= fieldBytesMax {
        field = block[start..<at]
      } else if entersTable {
        field = tableBreaker[...]
      } else {
        continue
      }
      if pieces[pieces.count - 1].count + field.count > bytesMax { pieces.append([]) }
      pieces[pieces.count - 1] += field
    }
    return pieces
  }

  /// Advances past one field, and returns whether the field is added to the dynamic table.
  private static func skipField(_ block: [UInt8], _ at: inout Int) -> Bool? {
    let first = block[at]
    if first & 0x80 != 0 { return integer(block, &at, prefix: 7).map { _ in false } }
    if first & 0xe0 == 0x20 { return integer(block, &at, prefix: 5).map { _ in false } }
    let entersTable = first & 0x40 != 0
    guard let name = integer(block, &at, prefix: entersTable ? 6 : 4) else { return nil }
    if name == 0, !skipString(block, &at) { return nil }
    return skipString(block, &at) ? entersTable : nil
  }

  private static func skipString(_ block: [UInt8], _ at: inout Int) -> Bool {
    guard at < block.count, let count = integer(block, &at, prefix: 7), count <= block.count - at
    else { return false }
    at += count
    return true
  }

  /// RFC 7541, 5.1.
  private static func integer(_ block: [UInt8], _ at: inout Int, prefix: Int) -> Int? {
    let most = 1 << prefix - 1
    var value = Int(block[at]) & most
    at += 1
    guard value == most else { return value }
    for shift in stride(from: 0, through: 21, by: 7) {
      guard at < block.count else { return nil }
      value += Int(block[at] & 0x7f) << shift
      at += 1
      if block[at - 1] & 0x80 == 0 { return value }
    }
    return nil
  }
}
