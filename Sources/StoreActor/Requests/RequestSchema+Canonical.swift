public import ApusBase
import SwiftProtobuf

/// The one encoding of a request that every release of etcd and Apus reads alike.
///
/// It has only known fields, in ascending order, with their own wire types and the shortest varints.
/// Decoders differ on everything else. For example, etcd takes a `range_end` that is present but
/// empty for "up to the last key", because only an absent one is nil (`treeIndex.Range` in
/// mvcc/index.go).
extension RequestSchema {
  /// `WrappedTxn` adds one level to what a client may send.
  private static var depthMax: Int { Txn.messageDepth(levels: Txn.requestLevelsMax + 1) }

  // MARK: - Recognising it

  /// True for nearly all requests of stock clients, whose bytes can then be logged as they are.
  public func isCanonical(_ message: UnsafeRawBufferPointer) -> Bool {
    guard let start = message.baseAddress else { return true }
    return isCanonical(from: start, to: start + message.count, Self.rules, depthLeft: Self.depthMax)
  }

  /// What one tag of a schema allows. It is worked out in advance, because every write is checked.
  private struct Rule {
    /// Nil for an unknown field or a wrong wire type.
    var content: Content?
    var nested = RequestSchema.empty
    /// The smallest value or length that is written.
    var valueMin: UInt8 = 0
    var nextTagMin: UInt32 = 0
  }

  /// The highest field number is 64.
  private static var tagCount: Int { 65 << 3 }

  private static let rules: [Rule] = allCases.flatMap { schema in
    var rules = Array(repeating: Rule(), count: tagCount)
    let lastChoice = schema.fields.filter { $1.presence == .choice }.keys.max() ?? 0
    for (number, field) in schema.fields {
      let nextNumber =
        switch field.presence {
        case .single: number + 1
        case .list: number
        case .choice: lastChoice + 1
        }
      rules[number << 3 | (field.isVarint ? 0 : 2)] = Rule(
        content: field.content, nested: field.nested,
        valueMin: field.presence == .single && field.content != .message ? 1 : 0,
        nextTagMin: UInt32(nextNumber << 3))
    }
    return rules
  }

  private func isCanonical(
    from start: UnsafeRawPointer, to end: UnsafeRawPointer, _ rules: [Rule], depthLeft: Int
  ) -> Bool {
    var (next, row, tagMin, depthLeft) = (start, rawValue &* Self.tagCount, UInt64(0), depthLeft)
    while next < end {
      guard let tag = Self.shortestVarint(at: &next, end), tag >= tagMin,
        tag < UInt64(Self.tagCount),
        let value = Self.shortestVarint(at: &next, end)
      else { return false }
      let rule = rules[row &+ Int(truncatingIfNeeded: tag)]
      guard value >= UInt64(rule.valueMin) else { return false }
      tagMin = UInt64(rule.nextTagMin)
      guard tag & 2 != 0 else {
        if rule.content?.normalised(value) != value { return false }
        continue
      }
      guard value <= UInt64(truncatingIfNeeded: end - next) else { return false }
      let content = next
      next += Int(truncatingIfNeeded: value)
      switch rule.content {
      case .bytes: break
      case .message where depthLeft > 0:
        if next == end {
          // Nothing follows the nested message, so the loop can descend without a call.
          (next, row, tagMin, depthLeft) = (
            content, rule.nested.rawValue &* Self.tagCount, 0, depthLeft &- 1
          )
        } else if !rule.nested.isCanonical(
          from: content, to: next, rules, depthLeft: depthLeft &- 1)
        {
          return false
        }
      case .text where Self.isText(.init(start: content, count: next - content)): break
      default: return false
      }
    }
    return true
  }

  /// Nil if the varint is cut off, padded, or longer than 64 bits.
  @inline(__always)
  private static func shortestVarint(at next: inout UnsafeRawPointer, _ end: UnsafeRawPointer)
    -> UInt64?
  {
    guard next < end else { return nil }
    var value = UInt64(next.load(as: UInt8.self))
    next += 1
    if _fastPath(value < 0x80) { return value }
    value &= 0x7f
    var shift: UInt64 = 7
    while next < end, shift < 64 {
      let byte = UInt64(next.load(as: UInt8.self))
      next += 1
      value |= (byte & 0x7f) &<< shift
      if byte < 0x80 { return byte != 0 && (shift < 63 || byte == 1) ? value : nil }
      shift &+= 7
    }
    return nil
  }

  @inline(never)
  private static func isText(_ bytes: UnsafeRawBufferPointer) -> Bool {
    String(validating: bytes, as: UTF8.self) != nil
  }

  // MARK: - Producing it

  /// Encodes a message again. Of repeated scalars the last one counts, repeated messages are merged,
  /// and unknown fields are dropped.
  ///
  /// swift-protobuf is not used, because it would silently drop a field with the wrong wire type,
  /// which may be a transaction's condition.
  public func canonical(_ message: UnsafeRawBufferPointer) throws -> Bytes {
    try encode(merging: [message], depthLeft: Self.depthMax)
  }

  private func encode(merging parts: [UnsafeRawBufferPointer], depthLeft: Int) throws -> Bytes {
    guard depthLeft >= 0 else { throw BinaryDecodingError.messageDepthLimit }
    var writer = ProtobufWriter()
    for (number, found) in try knownFields(in: parts).sorted(by: { $0.key < $1.key }) {
      guard let field = fields[number], let last = found.last else { continue }
      if field.isVarint {
        let value = field.content.normalised(try last.uint64())
        if value != 0 || field.presence == .choice { writer.field(number, always: value) }
      } else if field.content == .message {
        let contents = try found.map { try $0.buffer() }
        let count = field.presence == .list ? 1 : contents.count
        for first in stride(from: 0, to: contents.count, by: count) {
          let nested = try field.nested.encode(
            merging: Array(contents[first..<first + count]), depthLeft: depthLeft - 1)
          writer.field(number, always: nested)
        }
      } else {
        let bytes = try last.buffer()
        if field.content == .text, !Self.isText(bytes) { throw BinaryDecodingError.invalidUTF8 }
        if !bytes.isEmpty || field.presence == .choice {
          writer.field(number, always: Bytes(bytes))
        }
      }
    }
    return writer.bytes
  }

  /// The occurrences of each field, without those that a later field of the `oneof` has replaced.
  private func knownFields(in parts: [UnsafeRawBufferPointer]) throws -> [Int: [ProtobufReader
    .Field]]
  {
    var (found, chosen) = ([Int: [ProtobufReader.Field]](), 0)
    for part in parts {
      var reader = ProtobufReader(part)
      while let next = try nextOutsideGroups(&reader) {
        guard let field = fields[next.number] else { continue }
        if field.isVarint { _ = try next.uint64() } else { _ = try next.range() }
        if field.presence == .choice, chosen != next.number {
          found[exchange(&chosen, with: next.number)] = nil
        }
        found[next.number, default: []].append(next)
      }
    }
    return found
  }

  /// Skips unknown groups, which begin with wire type 3 and end with 4. The reader rejects those
  /// tags, but only after it has consumed them.
  private func nextOutsideGroups(_ reader: inout ProtobufReader) throws -> ProtobufReader.Field? {
    var open: [UInt64] = []
    while true {
      do {
        let field = try reader.next()
        if open.isEmpty { return field }
        if field == nil { throw BinaryDecodingError.truncated }
      } catch ProtobufError.badTag(let tag) {
        if tag & 7 == 3, !open.isEmpty || fields[Int(tag >> 3)] == nil {
          open.append(tag)
        } else if open.popLast() != tag &- 1 {
          throw ProtobufError.badTag(tag)
        }
      }
    }
  }
}

extension RequestSchema.Content {
  /// The varint that an encoder writes for what a decoder reads from `value`.
  @inline(__always)
  fileprivate func normalised(_ value: UInt64) -> UInt64 {
    switch self {
    case .bool: min(value, 1)
    case .enumeration: UInt64(truncatingIfNeeded: Int32(truncatingIfNeeded: value))
    default: value
    }
  }
}
