import ApusBase

/// Turns ranges and watch events from protobuf into JSON without decoding them first, which takes a
/// fraction of swift-protobuf's time. It leaves anything unusual to that library.
enum JSONShape {
  case rangeResponse, watchResponse
  case header, event, keyValue

  private enum Kind {
    case signed, unsigned, bool, bytes, eventType
    case message(JSONShape)
    case list(JSONShape)
  }

  private struct Unusual: Error {}

  private func field(_ number: Int) throws -> (name: StaticString, kind: Kind) {
    switch (self, number) {
    case (.keyValue, 1): ("key", .bytes)
    case (.keyValue, 2): ("create_revision", .signed)
    case (.keyValue, 3): ("mod_revision", .signed)
    case (.keyValue, 4): ("version", .signed)
    case (.keyValue, 5): ("value", .bytes)
    case (.keyValue, 6): ("lease", .signed)
    case (.event, 1): ("type", .eventType)
    case (.event, 2): ("kv", .message(.keyValue))
    case (.event, 3): ("prev_kv", .message(.keyValue))
    case (.header, 1): ("cluster_id", .unsigned)
    case (.header, 2): ("member_id", .unsigned)
    case (.header, 3): ("revision", .signed)
    case (.header, 4): ("raft_term", .unsigned)
    case (.rangeResponse, 1), (.watchResponse, 1): ("header", .message(.header))
    case (.rangeResponse, 2): ("kvs", .list(.keyValue))
    case (.rangeResponse, 3): ("more", .bool)
    case (.rangeResponse, 4): ("count", .signed)
    case (.watchResponse, 2): ("watch_id", .signed)
    case (.watchResponse, 7): ("fragment", .bool)
    case (.watchResponse, 11): ("events", .list(.event))
    default: throw Unusual()
    }
  }

  /// Returns nil if a field is not listed here, is out of order, or has its default value.
  func json(of message: Bytes) -> Bytes? {
    var text = Bytes()
    text.reserveCapacity(message.count * 2 + 128)
    return (try? message.withUnsafeBytes { try append($0, to: &text) }) == nil ? nil : text
  }

  private func append(_ message: UnsafeRawBufferPointer, to text: inout Bytes) throws {
    var (reader, last, isInList) = (ProtobufReader(message), 0, false)
    while let next = try reader.next() {
      let (name, kind) = try field(next.number)
      if isInList, next.number == last {
        text.append(literal: ",")
      } else {
        guard next.number > last else { throw Unusual() }
        text.append(literal: last == 0 ? "{\"" : isInList ? "],\"" : ",\"")
        text.append(literal: name)
        isInList = if case .list = kind { true } else { false }
        text.append(literal: isInList ? "\":[" : "\":")
        last = next.number
      }
      try Self.append(next, as: kind, to: &text)
    }
    text.append(literal: last == 0 ? "{}" : isInList ? "]}" : "}")
  }

  /// Integers of 64 bits are strings (protobuf.dev, "ProtoJSON Format").
  private static func append(_ field: ProtobufReader.Field, as kind: Kind, to text: inout Bytes)
    throws
  {
    func quote(_ write: (inout Bytes) throws -> Void) rethrows {
      text.append(UInt8(ascii: "\""))
      try write(&text)
      text.append(UInt8(ascii: "\""))
    }
    switch kind {
    case .message(let shape), .list(let shape): try shape.append(field.buffer(), to: &text)
    case .bytes where try !field.buffer().isEmpty:
      try quote { $0.append(base64: try field.buffer()) }
    case .signed where try field.bool(): try quote { $0 += String(try field.int64()).utf8 }
    case .unsigned where try field.bool(): try quote { $0 += String(try field.uint64()).utf8 }
    case .bool where try field.bool(): text.append(literal: "true")
    case .eventType where try field.uint64() == 1: text.append(literal: "\"DELETE\"")
    default: throw Unusual()
    }
  }
}
