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
    var text = Bytes()
    withUnsafeBytes { text.append(base64: $0) }
    return String(decoding: text, as: UTF8.self)
  }

  public mutating func append(base64 source: UnsafeRawBufferPointer) {
    let start = count
    append(contentsOf: repeatElement(UInt8(ascii: "="), count: (source.count + 2) / 3 * 4))
    withUnsafeMutableBytes { text in
      Self.base64Pairs.withUnsafeBufferPointer { pairs in
        var (from, to) = (0, start)
        func write(_ bits: Int) {
          text.storeBytes(of: pairs[bits >> 12], toByteOffset: to, as: UInt16.self)
          text.storeBytes(of: pairs[bits & 0xfff], toByteOffset: to &+ 2, as: UInt16.self)
          (from, to) = (from &+ 3, to &+ 4)
        }
        while from &+ 4 <= source.count {
          write(Int(source.loadUnaligned(fromByteOffset: from, as: UInt32.self).bigEndian >> 8))
        }
        let missing = from + 3 - source.count
        guard missing < 3 else { return }
        write(source[from...].reduce(0) { $0 << 8 | Int($1) } << (8 * missing))
        for position in to - missing..<to { text[position] = UInt8(ascii: "=") }
      }
    }
  }

  /// The two digits of each value of twelve bits.
  private static let base64Pairs: [UInt16] = {
    let digits = Bytes("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)
    return digits.flatMap { first in digits.map { (UInt16(first) << 8 | UInt16($0)).bigEndian } }
  }()

  /// Cheaper than appending the UTF-8 view of a string.
  @inlinable public mutating func append(literal: StaticString) {
    literal.withUTF8Buffer { append(contentsOf: $0) }
  }
}
