// Keys of a load, and how requests carry them.

import ApusBase

/// How keys look: a prefix and a number, padded with zeros so that all have one length.
struct KeyShape: Sendable {
  let prefix: [UInt8]
  let digits: Int

  /// Room for every number below `space`, even if `keyBytes` is less.
  init(prefix: String, keyBytes: Int, space: Int) {
    self.prefix = Array(prefix.utf8)
    digits = max(keyBytes - prefix.utf8.count, String(max(space, 1)).utf8.count)
  }

  var count: Int { prefix.count + digits }

  /// The end of a range of all keys with the prefix.
  var prefixEnd: [UInt8] { prefix.prefixEnd }
}

extension ProtobufWriter {
  /// A field with key `number`.
  mutating func key(_ field: Int, _ shape: KeyShape, _ number: Int) {
    lengthPrefix(field, shape.count)
    raw(shape.prefix)
    withUnsafeTemporaryAllocation(byteCount: shape.digits, alignment: 1) { digits in
      var rest = number
      for place in digits.indices.reversed() {
        digits[place] = UInt8(ascii: "0") + UInt8(rest % 10)
        rest /= 10
      }
      raw(UnsafeRawBufferPointer(digits))
    }
  }

  /// A `PutRequest`.
  ///
  /// - Parameter stamp: takes the place of the value's first eight bytes; 0 leaves them.
  mutating func put(_ shape: KeyShape, _ number: Int, value: [UInt8], stamp: UInt64 = 0) {
    key(1, shape, number)
    guard stamp != 0, value.count >= 8 else { return field(2, always: value) }
    lengthPrefix(2, value.count)
    withUnsafeBytes(of: stamp.littleEndian) { raw($0) }
    value.withUnsafeBytes { raw(UnsafeRawBufferPointer(rebasing: $0[8...])) }
  }

  /// Bytes of ``put(_:_:value:stamp:)``.
  static func putCount(_ shape: KeyShape, _ value: [UInt8]) -> Int {
    FieldSize.content(shape.count) + FieldSize.content(value.count)
  }
}
