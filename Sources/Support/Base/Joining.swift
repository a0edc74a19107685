extension Bytes {
  /// Piece by piece, where `joined()` goes byte by byte. A single piece is not copied.
  public init(joining pieces: [Bytes]) {
    self = pieces.first ?? []
    guard pieces.count > 1 else { return }
    reserveCapacity(pieces.reduce(0) { $0 + $1.count })
    for piece in pieces.dropFirst() { append(contentsOf: piece) }
  }
}
