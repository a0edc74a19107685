import ApusBase

/// The five bytes before every gRPC message: compressed flag, length in network order.
public enum GRPCMessageFramer {
  public static let prefixBytes = FramedMessages.prefixBytes

  /// Appends the prefix of a message of `count` bytes.
  public static func appendPrefix(
    count: Int, isCompressed: Bool = false, to output: inout [UInt8]
  ) {
    withPrefix(count: count, isCompressed: isCompressed) { output.append(contentsOf: $0) }
  }

  /// A whole frame: prefix and message.
  public static func frame(_ message: [UInt8], isCompressed: Bool = false) -> [UInt8] {
    var output: [UInt8] = []
    output.reserveCapacity(prefixBytes + message.count)
    appendPrefix(count: message.count, isCompressed: isCompressed, to: &output)
    output.append(contentsOf: message)
    return output
  }

  /// Reads a prefix; nil if fewer than five bytes are there.
  public static func parsePrefix(
    _ bytes: UnsafeRawBufferPointer
  ) -> (flag: UInt8, count: Int)? {
    guard bytes.count >= prefixBytes else { return nil }
    let count =
      Int(bytes[1]) << 24 | Int(bytes[2]) << 16 | Int(bytes[3]) << 8 | Int(bytes[4])
    return (bytes[0], count)
  }

  @inline(__always)
  static func withPrefix(count: Int, isCompressed: Bool, _ body: (UnsafeRawBufferPointer) -> Void) {
    let word = UInt64(isCompressed ? 1 : 0) << 32 | UInt64(UInt32(truncatingIfNeeded: count))
    withUnsafeBytes(of: word.bigEndian) { body(.init(rebasing: $0.suffix(prefixBytes))) }
  }
}

/// How the messages of one direction of a call are encoded, from `grpc-encoding`.
enum MessageEncoding: Equatable {
  case identity
  case gzip
}

/// Reassembles gRPC messages from chunks of bytes.
///
/// A session calls `next` to find the message at the start of a chunk or of ``partial``, and keeps
/// the bytes that it cannot deliver yet in ``partial``.
struct MessageAssembler {
  enum Step {
    case needMore
    /// A complete message. `payload` is its range within the input.
    case message(payload: Range<Int>, isCompressed: Bool)
    case failed(GRPCStatus)
  }

  /// Bytes received and not yet delivered.
  var partial: [UInt8] = []

  /// Parses the message at the start of `bytes`. A message larger than `limit` is an error.
  static func next(
    _ bytes: UnsafeRawBufferPointer, limit: Int, encoding: MessageEncoding
  ) -> Step {
    guard let (flag, count) = GRPCMessageFramer.parsePrefix(bytes) else { return .needMore }
    switch (flag, encoding) {
    case (0, _), (1, .gzip): break
    case (1, .identity):
      return .failed(
        GRPCStatus(.internal, "grpc: compressed flag set with identity or empty encoding"))
    default:
      return .failed(GRPCStatus(.internal, "grpc: received unexpected payload format \(flag)"))
    }
    guard count <= limit else {
      return .failed(
        GRPCStatus(
          .resourceExhausted, "grpc: received message larger than max (\(count) vs. \(limit))"))
    }
    let end = GRPCMessageFramer.prefixBytes + count
    guard bytes.count >= end else { return .needMore }
    return .message(payload: GRPCMessageFramer.prefixBytes..<end, isCompressed: flag == 1)
  }

  /// Whether ``partial`` could hold a whole message once `more` bytes are appended.
  func completes(with more: Int) -> Bool {
    let total = partial.count + more
    return partial.withUnsafeBytes { bytes in
      guard let (_, count) = GRPCMessageFramer.parsePrefix(bytes) else {
        return total >= GRPCMessageFramer.prefixBytes
      }
      return total >= GRPCMessageFramer.prefixBytes + count
    }
  }

  /// Decompresses a payload within `limit`.
  static func inflate(
    _ payload: UnsafeRawBufferPointer, limit: Int
  ) throws(GRPCStatus) -> [UInt8] {
    do {
      return try Gzip.decompress(payload, limit: limit)
    } catch {
      switch error {
      case .tooLarge:
        throw GRPCStatus(
          .resourceExhausted,
          "grpc: received message after decompression larger than max (\(limit + 1) vs. \(limit))")
      case .malformed:
        throw GRPCStatus(
          .internal, "grpc: failed to decompress the received message: gzip: invalid data")
      }
    }
  }
}

/// The outgoing bytes of one stream, queued until the peer's flow control window admits them.
struct MessageQueue {
  // The first message is stored separately, so that a unary response needs no second array.
  private var head: [UInt8] = []
  private var headAt = 0
  private var hasHead = false
  /// The message length to write into the prefix of `head`.
  private var headAnnounces = 0
  private var tail: [Entry] = []
  private var tailAt = 0
  /// Bytes waiting, prefixes included.
  private(set) var bytes = 0
  /// Whether each entry gets a gRPC prefix (false: plain bytes of an HTTP body).
  var isFramed = true
  /// Whether entries were compressed; an empty message never is.
  var isCompressed = false

  private struct Entry {
    var bytes: [UInt8]
    /// The length of the message that starts with this entry. Nil if the entry continues a message
    /// or already contains its prefix.
    let announces: Int?
  }

  private var prefix: Int { isFramed ? GRPCMessageFramer.prefixBytes : 0 }

  mutating func append(_ message: [UInt8]) { append(message, announces: message.count) }

  /// Appends one message that comes in pieces, none of which is copied.
  mutating func append(_ first: [UInt8], _ rest: ArraySlice<[UInt8]>) {
    append(first, announces: rest.reduce(first.count) { $0 + $1.count })
    for piece in rest { append(piece, announces: nil) }
  }

  /// Begins a message whose bytes are yet to be appended.
  mutating func announce(_ byteCount: Int) { append([], announces: byteCount) }

  /// Appends bytes of a message that was announced, or whole messages that have their prefixes.
  mutating func append(framed piece: [UInt8]) { append(piece, announces: nil) }

  private mutating func append(_ piece: [UInt8], announces: Int?) {
    bytes += piece.count + (announces == nil ? 0 : prefix)
    if hasHead {
      tail.append(Entry(bytes: piece, announces: announces))
    } else {
      hasHead = true
      begin(piece, announces: announces)
    }
  }

  /// Makes a piece the head.
  private mutating func begin(_ piece: [UInt8], announces: Int?) {
    head = piece
    headAt = announces == nil ? 0 : -prefix
    headAnnounces = announces ?? 0
  }

  mutating func removeAll() {
    self.head = []
    self.hasHead = false
    self.tail = []
    self.tailAt = 0
    self.bytes = 0
  }

  /// Moves the first `count` bytes to `output`. Precondition: as many are waiting.
  mutating func write(_ count: Int, to output: inout [UInt8]) {
    precondition(count <= bytes, "more asked for than is queued")
    bytes -= count
    var left = count
    while left > 0 {
      if headAt < 0 {
        let (start, taken) = (prefix + headAt, min(left, -headAt))
        GRPCMessageFramer.withPrefix(
          count: headAnnounces, isCompressed: isCompressed && headAnnounces > 0
        ) {
          output.append(contentsOf: UnsafeRawBufferPointer(rebasing: $0[start..<start + taken]))
        }
        headAt += taken
        left -= taken
      }
      if headAt >= 0 {
        let taken = min(left, head.count - headAt)
        let part = headAt..<headAt + taken
        head.withUnsafeBytes {
          output.append(contentsOf: UnsafeRawBufferPointer(rebasing: $0[part]))
        }
        headAt += taken
        left -= taken
        if headAt == head.count { advance() }
      }
    }
  }

  private mutating func advance() {
    guard tailAt < tail.count else {
      head = []
      hasHead = false
      return
    }
    begin(tail[tailAt].bytes, announces: tail[tailAt].announces)
    tail[tailAt].bytes = []
    tailAt += 1
    // The queue of a busy stream may never run empty.
    if tailAt * 2 >= tail.count {
      tail.removeFirst(tailAt)
      tailAt = 0
    }
  }
}
