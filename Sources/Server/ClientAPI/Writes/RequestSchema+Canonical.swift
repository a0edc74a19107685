import ApusBase
import StoreActor
import SwiftProtobuf

/// The one encoding of a request that every release of etcd and Apus reads alike.
///
/// It has only known fields, in ascending order, with their own wire types and the shortest varints.
/// Decoders differ on everything else. For example, etcd takes a `range_end` that is present but
/// empty for "up to the last key", because only an absent one is nil (`treeIndex.Range` in
/// mvcc/index.go).
extension RequestSchema {
  /// ``WrappedTxn`` adds one level to what a client may send.
  private static var depthMax: Int { Txn.messageDepth(levels: Txn.requestLevelsMax + 1) }

  // MARK: - Recognising it

  /// True for nearly all requests of stock clients, whose bytes can then be logged as they are.
  func isCanonical(_ message: UnsafeRawBufferPointer) -> Bool {
    guard let start = message.baseAddress else { return true }
    return isCanonical(from: start, to: start + message.count, .shared, depthLeft: Self.depthMax)
  }

  private func isCanonical(
    from start: UnsafeRawPointer, to end: UnsafeRawPointer, _ table: Table, depthLeft: Int
  ) -> Bool {
    var (next, numberMin, hasChosen) = (start, 1, false)
    while next < end {
      guard let tag = Self.shortestVarint(at: &next, end),
        let value = Self.shortestVarint(at: &next, end)
      else { return false }
      let number = Int(truncatingIfNeeded: tag >> 3)
      guard number >= numberMin, let field = table[self, number] else { return false }
      numberMin = number &+ 1
      switch field.presence {
      case .single: if value == 0, field.content != .message { return false }
      case .list: numberMin = number
      case .choice: if exchange(&hasChosen, with: true) { return false }
      }
      if field.isVarint {
        guard tag & 7 == 0, field.normalised(value) == value else { return false }
        continue
      }
      guard tag & 7 == 2, value <= UInt64(truncatingIfNeeded: end - next) else { return false }
      let content = next
      next += Int(truncatingIfNeeded: value)
      if field.content == .message {
        guard depthLeft > 0,
          field.nested.isCanonical(from: content, to: next, table, depthLeft: depthLeft &- 1)
        else { return false }
      } else if field.content == .text, !Self.isText(.init(start: content, count: next - content)) {
        return false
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
      if byte < 0x80 { return byte != 0 && value &>> shift == byte ? value : nil }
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
  func canonical(_ message: UnsafeRawBufferPointer) throws -> Bytes {
    try encode(merging: [message], depthLeft: Self.depthMax)
  }

  private func encode(merging parts: [UnsafeRawBufferPointer], depthLeft: Int) throws -> Bytes {
    guard depthLeft >= 0 else { throw BinaryDecodingError.messageDepthLimit }
    var writer = ProtobufWriter()
    for (number, found) in try knownFields(in: parts).sorted(by: { $0.key < $1.key }) {
      guard let field = Table.shared[self, number], let last = found.last else { continue }
      if field.isVarint {
        let value = field.normalised(try last.uint64())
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
        guard let field = Table.shared[self, next.number] else { continue }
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
        if tag & 7 == 3, !open.isEmpty || Table.shared[self, Int(tag >> 3)] == nil {
          open.append(tag)
        } else if open.popLast() != tag &- 1 {
          throw ProtobufError.badTag(tag)
        }
      }
    }
  }
}

extension RequestSchema.Field {
  /// The varint that an encoder writes for what a decoder reads from `value`.
  @inline(__always)
  fileprivate func normalised(_ value: UInt64) -> UInt64 {
    switch content {
    case .bool: min(value, 1)
    case .enumeration: UInt64(truncatingIfNeeded: Int32(truncatingIfNeeded: value))
    default: value
    }
  }
}
