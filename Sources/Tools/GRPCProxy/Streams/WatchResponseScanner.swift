/// Reads the numbers of a `WatchResponse` that arrives in pieces, and keeps none of its bytes.
struct WatchResponseScanner {
  private enum Message { case response, header, event, keyValue }

  private(set) var cluster: UInt64 = 0
  private(set) var revision: Int64 = 0
  private(set) var watchID: Int64 = 0
  private(set) var isCreated = false
  private(set) var isCanceled = false
  private(set) var isFragment = false
  /// Nil for a response without events.
  private(set) var lastEventRevision: Int64?

  private var message = Message.response
  /// The offsets at which the open header or event, and the open key-value pair, end.
  private var ends = (outer: 0, inner: 0)
  /// The offset of the next byte that matters, which may lie in a later piece.
  private var offset = 0
  private var receivedBytes = 0
  private var tag: UInt64?
  private var varint: (value: UInt64, shift: Int) = (0, 0)

  mutating func scan(_ piece: UnsafeRawBufferPointer) {
    let start = receivedBytes
    receivedBytes += piece.count
    while offset < receivedBytes {
      if message == .keyValue, offset >= ends.inner { message = .event }
      if offset >= ends.outer { message = .response }
      let byte = piece[offset - start]
      offset += 1
      varint = (varint.value | UInt64(byte & 0x7f) << varint.shift, varint.shift + 7)
      guard byte < 0x80 else { continue }
      take(varint.value)
      varint = (0, 0)
    }
  }

  /// The low three bits of a tag are its wire type.
  private mutating func take(_ value: UInt64) {
    guard let tag = tag.take() else {
      switch value & 7 {
      case 1: offset += 8
      case 5: offset += 4
      default: self.tag = value
      }
      return
    }
    if tag & 7 == 2 {
      enter(field: tag >> 3, end: offset + Int(UInt32(clamping: value)))
    } else {
      note(field: tag >> 3, value)
    }
  }

  private mutating func enter(field: UInt64, end: Int) {
    switch (message, field) {
    case (.response, 1): (message, ends.outer) = (.header, end)
    case (.response, 11): (message, ends.outer) = (.event, end)
    case (.event, 2): (message, ends.inner) = (.keyValue, end)
    default: offset = end
    }
  }

  private mutating func note(field: UInt64, _ value: UInt64) {
    switch (message, field) {
    case (.header, 1): cluster = value
    case (.header, 3): revision = Int64(bitPattern: value)
    case (.response, 2): watchID = Int64(bitPattern: value)
    case (.response, 3): isCreated = value != 0
    case (.response, 4): isCanceled = value != 0
    case (.response, 7): isFragment = value != 0
    case (.keyValue, 3): lastEventRevision = Int64(bitPattern: value)
    default: break
    }
  }
}
