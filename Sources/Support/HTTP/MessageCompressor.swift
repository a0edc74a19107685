import ApusBase

/// The responses of one call that wait to be compressed. Compressing 50 MB takes a second, so the
/// work is done in time slices.
final class MessageCompressor {
  /// The fixed cost of a message, as the number of bytes that take equally long to compress.
  private static let bytesPerMessage = 2 << 10

  private var pieces = FirstInFirstOut<(bytes: ArraySlice<UInt8>, isLast: Bool)>()
  private var deflater: Gzip.Deflater?
  /// The compressed output so far of the current message.
  private var output: [Bytes] = []
  /// The number of bytes that are not compressed yet.
  private(set) var byteCount = 0

  var isEmpty: Bool { pieces.count == 0 }

  func append(_ first: Bytes, _ rest: ArraySlice<Bytes>) {
    for (number, piece) in ([first] + rest).enumerated() {
      pieces.append((piece[...], isLast: number == rest.count))
      byteCount += piece.count
    }
  }

  /// Compresses about `budget` bytes, and appends the finished messages to `queue`.
  func advance(_ budget: inout Int, into queue: inout MessageQueue) {
    while budget > 0, let (bytes, isLastPiece) = pieces.popFirst() {
      let slice = bytes.prefix(budget)
      let isLast = isLastPiece && slice.count == bytes.count
      if slice.count < bytes.count { pieces.prepend((bytes.dropFirst(slice.count), isLastPiece)) }
      byteCount -= slice.count
      budget -= slice.count
      // An empty message is sent uncompressed.
      if deflater == nil, !slice.isEmpty { deflater = Gzip.Deflater() }
      if let made = slice.withUnsafeBytes({ deflater?.compress($0, isLast: isLast) }), !made.isEmpty
      {
        output.append(made)
      }
      guard isLast else { continue }
      queue.append(output.first ?? [], output.dropFirst())
      (output, deflater) = ([], nil)
      budget -= Self.bytesPerMessage
    }
  }
}
