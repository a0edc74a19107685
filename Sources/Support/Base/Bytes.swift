/// Raw bytes: keys, values, encoded messages.
public typealias Bytes = [UInt8]

extension Bytes {
  /// Piece by piece, where `joined()` goes byte by byte. A single piece is not copied.
  public init(joining pieces: [Bytes]) {
    self = pieces.first ?? []
    guard pieces.count > 1 else { return }
    reserveCapacity(pieces.reduce(0) { $0 + $1.count })
    for piece in pieces.dropFirst() { append(contentsOf: piece) }
  }

  /// Standard Base64 with padding (RFC 4648, section 4).
  public var base64: String {
    let alphabet: StaticString = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
    var text = Bytes(repeating: UInt8(ascii: "="), count: (count + 2) / 3 * 4)
    for start in stride(from: 0, to: count, by: 3) {
      let length = Swift.min(3, count - start)
      var bits = 0
      for offset in 0..<length { bits |= Int(self[start + offset]) << (16 - 8 * offset) }
      for digit in 0...length {
        let value: Int = bits >> (18 - 6 * digit)
        text[start / 3 * 4 + digit] = alphabet.utf8Start[value & 63]
      }
    }
    return String(decoding: text, as: UTF8.self)
  }
}
