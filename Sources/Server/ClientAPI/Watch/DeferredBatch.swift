import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import StoreActor

/// Sends a batch whose previous values are still in the store, so that only one slice is in memory.
///
/// JSON and gzip cannot send a part of a message. For them, it collects the slices of each one.
final class DeferredBatch {
  /// It is small, because each stream that does not read holds one. It is fixed, so that streams share them.
  private static let sliceBytes = Limits.socketBytesMax

  private let call: Call
  private var messages: ArraySlice<WatchMessage>
  /// Of the first message: the events that have not arrived, and the pieces that have not been sent.
  private var unfetched: ArraySlice<WatchEvent>
  private var pieces: [Bytes] = []
  /// The events that the store is completing.
  private var requested: (count: Int, bytes: Int)?
  private var memory: Permit

  init(_ messages: [WatchMessage], for call: Call) {
    (self.call, self.messages, unfetched) = (call, messages[...], messages.first?.events ?? [])
    memory = Permit(of: call.account)
  }

  var isDone: Bool { messages.isEmpty }
  var isAtStore: Bool { requested != nil }

  /// The memory that must be free before the next slice. A message that is being collected has got its
  /// memory already.
  var neededBytes: Int? {
    guard pieces.isEmpty, let bytes = messages.first?.byteCount else { return nil }
    return call.rpc.takesPieces ? min(bytes, Self.sliceBytes) : bytes
  }

  /// Returns the events to complete next, or nil if the call has failed.
  func request() -> ArraySlice<WatchEvent>? {
    guard let message = messages.first, call.admitsAnswer(bytes: message.byteCount) else {
      return nil
    }
    let (count, bytes) = unfetched.leading(bytesMax: Self.sliceBytes)
    requested = (count, bytes)
    memory.resize(to: call.rpc.takesPieces ? bytes : message.byteCount)
    return unfetched.prefix(count)
  }

  func received(_ slice: WatchSlice) {
    guard let message = messages.first, let (count, bytes) = requested.take() else { return }
    guard case .events(let encoded) = slice else {
      return call.fail(EtcdError(KVError.damagedValue))
    }
    let isFirst = unfetched.count == message.events.count
    unfetched = unfetched.dropFirst(count)
    pieces += isFirst ? [message.head, encoded] : [encoded]
    if call.rpc.takesPieces {
      if encoded.count < bytes {
        pieces.append(WatchResponseEncoder.padding(byteCount: bytes - encoded.count))
      }
      memory.resize(to: 0)
      call.send(pieces: exchange(&pieces, with: []), announcing: isFirst ? message.byteCount : nil)
    } else if unfetched.isEmpty {
      memory.resize(to: 0)
      call.send([], rest: exchange(&pieces, with: [])[...])
    }
    call.connection?.countUnread()
    guard unfetched.isEmpty else { return }
    messages = messages.dropFirst()
    unfetched = messages.first?.events ?? []
  }
}
