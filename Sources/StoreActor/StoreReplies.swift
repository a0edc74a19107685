public import ApusBase
import ApusScheduling
public import EtcdAPI

/// What the store answers to a request that waits under `id`.
public struct StoreReply: Sendable {
  public enum Outcome: Sendable {
    /// An encoded response message.
    case message(Bytes)
    case failure(EtcdError)
  }

  public var id: UInt64
  public var outcome: Outcome
  /// The remaining pieces of a large message, after the first in `outcome`. They are not joined, to
  /// avoid a copy.
  public var rest: ArraySlice<Bytes> = []

  public init(id: UInt64, outcome: Outcome) {
    self.id = id
    self.outcome = outcome
  }

  public init(id: UInt64, pieces: [Bytes]) {
    self.init(id: id, outcome: .message(pieces.first ?? []))
    rest = pieces.dropFirst()
  }
}

/// An ordered batch of replies for another thread.
///
/// Short messages are packed into one buffer. Copying them twice is faster than the cache traffic
/// that results when one thread allocates each message and another reads and frees it.
public struct StoreReplies: Sendable {
  private struct Slot {
    let id: UInt64
    /// An offset in `messages` or, if `end` is nil, an index into `others`.
    let start: Int
    let end: Int?
  }

  private static let shortBytesMax = 2 << 10

  private var slots: [Slot] = []
  private var messages: Bytes = []
  private var others: [StoreReply] = []
  /// The size of the messages that are not short.
  private var longBytes = 0
  var byteCount: Int { messages.count + longBytes }
  /// Accounts for large responses until the receiver has passed them to their connections.
  var permits: [SharedPermit] = []

  public init(_ replies: [StoreReply] = []) { self += replies }

  /// With room for as much as `other` holds.
  init(sizedLike other: StoreReplies) {
    slots.reserveCapacity(other.slots.count)
    messages.reserveCapacity(other.messages.count)
  }

  public mutating func append(_ reply: StoreReply) {
    if case .message(let message) = reply.outcome, reply.rest.isEmpty {
      append(message, to: reply.id)
    } else {
      keep(reply)
    }
  }

  mutating func append(_ message: Bytes, to id: UInt64) {
    guard message.count <= Self.shortBytesMax else {
      return keep(StoreReply(id: id, outcome: .message(message)))
    }
    message.withUnsafeBytes { pack($0, id) }
  }

  /// Partitions the replies by request ID, without allocating an array for each message.
  public func split(in count: Int, by part: (UInt64) -> Int) -> [StoreReplies] {
    var empty = StoreReplies()
    empty.permits = permits
    var parts = [StoreReplies](repeating: empty, count: count)
    messages.withUnsafeBytes { messages in
      for slot in slots {
        if let end = slot.end {
          parts[part(slot.id)].pack(.init(rebasing: messages[slot.start..<end]), slot.id)
        } else {
          parts[part(slot.id)].keep(others[slot.start])
        }
      }
    }
    return parts
  }

  /// Adds a short message.
  mutating func pack(_ message: UnsafeRawBufferPointer, _ id: UInt64) {
    slots.append(Slot(id: id, start: messages.count, end: messages.count + message.count))
    messages.append(contentsOf: message)
  }

  private mutating func keep(_ reply: StoreReply) {
    slots.append(Slot(id: reply.id, start: others.count, end: nil))
    others.append(reply)
    if case .message(let first) = reply.outcome {
      longBytes += reply.rest.reduce(first.count) { $0 + $1.count }
    }
  }

  public static func += (replies: inout Self, more: [StoreReply]) {
    for reply in more { replies.append(reply) }
  }
}

extension StoreReplies: RandomAccessCollection, ExpressibleByArrayLiteral {
  public init(arrayLiteral replies: StoreReply...) { self.init(replies) }

  public var startIndex: Int { 0 }
  public var endIndex: Int { slots.count }

  public subscript(position: Int) -> StoreReply {
    let slot = slots[position]
    guard let end = slot.end else { return others[slot.start] }
    let message = messages.withUnsafeBytes {
      Bytes(UnsafeRawBufferPointer(rebasing: $0[slot.start..<end]))
    }
    return StoreReply(id: slot.id, outcome: .message(message))
  }
}
