import ApusBase

/// The most frequent range: the current value of one short key, and no options.
public struct KeyRead: Sendable {
  public let key: ShortKey
  public let isSerializable: Bool

  /// Reads an encoded etcdserverpb.RangeRequest; nil for any other range, and for a damaged one.
  public init?(decoding request: UnsafeRawBufferPointer) {
    var key = UnsafeRawBufferPointer(start: nil, count: 0)
    var isSerializable = false
    var reader = ProtobufReader(request)
    do throws(ProtobufError) {
      while let field = try reader.next() {
        switch field.number {
        case 1: key = try field.buffer()
        case 7: isSerializable = try field.bool()
        default: return nil
        }
      }
    } catch {
      return nil
    }
    guard (1...ShortKey.bytesMax).contains(key.count) else { return nil }
    self.key = ShortKey(beginningOf: key)
    self.isSerializable = isSerializable
  }
}
