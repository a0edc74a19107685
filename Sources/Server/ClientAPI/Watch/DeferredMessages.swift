import ApusBase
import ApusHTTP
import ApusScheduling
import StoreActor

/// Sends messages whose previous values are deferred, so that only one slice of them is in memory.
/// A slice is a part of a large message, or many small ones.
///
/// JSON and gzip cannot send a part of a message. For them, it collects the parts of each one.
final class DeferredMessages {
  private let call: Call
  private var messages: ArraySlice<WatchMessage>
  /// Of the first message: the events that have not arrived, and the pieces that have not been sent.
  private var unfetched: ArraySlice<WatchEvent>
  private var pieces: [Bytes] = []
  /// What each message has in the slice that is being read.
  private var requested: [(count: Int, bytes: Int)] = []
  private var memory: Permit

  init(_ messages: [WatchMessage], for call: Call) {
    (self.call, self.messages, unfetched) = (call, messages[...], messages.first?.events ?? [])
    memory = Permit(of: call.account)
  }

  var isDone: Bool { messages.isEmpty }
  var isAtReader: Bool { !requested.isEmpty }

  /// Each stream that does not read holds a slice, so they shrink when memory is short. There are only
  /// two sizes, so that streams can share them.
  private var sliceBytes: Int {
    let isShort = call.pipeline.member.settings.memory.pacedSliceBytes < Limits.sliceBytes
    return isShort ? Limits.socketBytesMax : Limits.sliceBytes
  }

  /// The memory that must be free before the next slice. A message that is being collected has got its
  /// memory already.
  var neededBytes: Int? {
    guard pieces.isEmpty, let bytes = messages.first?.byteCount else { return nil }
    return call.rpc.takesPieces ? min(bytes, sliceBytes) : bytes
  }

  /// Returns the events to complete next, or nil if the call has failed.
  func request() -> [WatchEvent]? {
    guard let first = messages.first, call.admitsAnswer(bytes: first.byteCount) else { return nil }
    let bytesMax = sliceBytes
    let part = unfetched.leading(bytesMax: bytesMax)
    var (events, wholeBytes) = (Array(unfetched.prefix(part.count)), 0)
    requested = [part]
    for message in messages.dropFirst() {
      guard part.count == unfetched.count, part.bytes + wholeBytes + message.byteCount <= bytesMax
      else { break }
      events += message.events
      wholeBytes += message.byteCount
      requested.append((message.events.count, message.byteCount - message.head.count))
    }
    memory.resize(to: wholeBytes + (call.rpc.takesPieces ? part.bytes : first.byteCount))
    return events
  }

  func received(_ slice: Bytes) {
    var rest = slice[...]
    for (count, bytes) in requested {
      add(bytes == slice.count ? slice : Bytes(rest.prefix(bytes)), eventCount: count)
      rest = rest.dropFirst(bytes)
    }
    requested = []
    if pieces.isEmpty { memory.resize(to: 0) }
    call.connection?.countUnread()
  }

  private func add(_ part: Bytes, eventCount: Int) {
    guard let message = messages.first else { return }
    let isFirst = unfetched.count == message.events.count
    unfetched = unfetched.dropFirst(eventCount)
    pieces += isFirst ? [message.head, part] : [part]
    if call.rpc.takesPieces {
      call.send(pieces: exchange(&pieces, with: []), announcing: isFirst ? message.byteCount : nil)
    } else if unfetched.isEmpty {
      call.send([], rest: exchange(&pieces, with: [])[...])
    }
    guard unfetched.isEmpty else { return }
    messages = messages.dropFirst()
    unfetched = messages.first?.events ?? []
  }
}
