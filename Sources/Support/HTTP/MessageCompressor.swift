import ApusBase

/// Answers of one call that wait to be compressed. That takes a second for 50 MB, so it is done in slices.
final class MessageCompressor {
  /// To begin a message takes as long as so many of its bytes.
  private static let bytesPerMessage = 2 << 10

  private var pieces = FirstInFirstOut<(bytes: ArraySlice<UInt8>, isLast: Bool)>()
  private var deflater: Gzip.Deflater?
  /// Of the first message.
  private var output: [Bytes] = []
  /// Yet to be compressed.
  private(set) var byteCount = 0

  var isEmpty: Bool { pieces.count == 0 }

  func append(_ first: Bytes, _ rest: ArraySlice<Bytes>) {
    for (number, piece) in ([first] + rest).enumerated() {
      pieces.append((piece[...], isLast: number == rest.count))
      byteCount += piece.count
    }
  }

  /// Goes on over about `budget` bytes, and puts the messages that are done into `queue`.
  func advance(_ budget: inout Int, into queue: inout MessageQueue) {
    while budget > 0, let (bytes, isLastPiece) = pieces.popFirst() {
      let slice = bytes.prefix(budget)
      let isLast = isLastPiece && slice.count == bytes.count
      if slice.count < bytes.count { pieces.prepend((bytes.dropFirst(slice.count), isLastPiece)) }
      byteCount -= slice.count
      budget -= slice.count
      // An empty message goes as it is.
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
