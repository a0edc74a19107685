// Counting events in watch responses without building them.

import ApusBase

/// What one watch response holds.
struct WatchBatch {
  var created = false
  var canceled = false
  var events = 0
  /// The send time in the value of the first event; 0 if it has none.
  var stamp: UInt64 = 0

  /// Reads an encoded WatchResponse.
  init(_ bytes: UnsafeRawBufferPointer) throws(ProtobufError) {
    var reader = ProtobufReader(bytes)
    while let field = try reader.next() {
      switch field.number {
      case 3: created = try field.bool()
      case 4: canceled = try field.bool()
      case 11:
        if events == 0 { stamp = try Self.stamp(in: try field.buffer()) }
        events += 1
      default: break
      }
    }
  }

  private static func stamp(in event: UnsafeRawBufferPointer) throws(ProtobufError) -> UInt64 {
    var reader = ProtobufReader(event)
    while let field = try reader.next(), field.number <= 2 {
      guard field.number == 2 else { continue }
      var keyValue = ProtobufReader(try field.buffer())
      while let part = try keyValue.next(), part.number <= 5 {
        guard part.number == 5 else { continue }
        let value = try part.buffer()
        guard value.count >= 8 else { return 0 }
        return UInt64(littleEndian: value.loadUnaligned(as: UInt64.self))
      }
    }
    return 0
  }
}
