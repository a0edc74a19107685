import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdClient

/// Flow control and memory for the responses of one call to a member. Loop thread only.
final class ResponseFlow {
  /// Why a response would be held back until it is complete.
  enum Need {
    case never
    /// A stream can change its member only between two responses. It does without if memory is short.
    case toMove
    /// The namespace or gzip needs all of it.
    case toRewrite
  }

  private let call: TransportCall
  private let connection: ProxyConnection
  private let need: Need
  private let isLasting: Bool
  /// What has arrived of a response that is held back.
  private var collected: Bytes?
  /// What has yet to arrive of a response that comes in pieces.
  private(set) var outstandingBytes = 0
  private var collectedMemory: Permit
  private var wantedMemory: Permit
  private var completeEvent: Permit
  private var extraWindow: Permit
  /// For what a member sends to a paused call.
  private var pausedMemory: Permit
  private var recent: (bytes: Int, since: Instant?) = (0, nil)

  private var memory: ProxyMemory { connection.proxy.memory }

  init(_ call: TransportCall, on connection: ProxyConnection, need: Need, isLasting: Bool) {
    self.call = call
    self.connection = connection
    self.need = need
    self.isLasting = isLasting
    collectedMemory = Permit(of: connection.responses)
    pausedMemory = Permit(of: connection.responses)
    extraWindow = Permit(of: connection.windows)
    wantedMemory = Permit(of: connection.proxy.memory.wanted)
    completeEvent = Permit(of: connection.proxy.memory.completeEvents)
  }

  /// Whether the client has got a part of a response.
  var isWithinResponse: Bool { outstandingBytes > 0 && collected == nil }

  /// The queue for memory may keep this object for longer.
  func end() {
    collected = nil
    wantedMemory.resize(to: 0)
    collectedMemory.resize(to: 0)
  }

  // MARK: Large responses

  /// Returns false if the piece is to be relayed now.
  ///
  /// - Parameter byteCount: the length of the response, with its first piece.
  func collects(_ piece: UnsafeRawBufferPointer, of byteCount: Int?) -> Bool {
    if let byteCount { begin(byteCount) }
    outstandingBytes -= piece.count
    collected?.append(contentsOf: piece)
    noteArrival(of: piece.count)
    return collected != nil
  }

  func takeComplete() -> Bytes? {
    guard outstandingBytes == 0 else { return nil }
    collectedMemory.resize(to: 0)
    return collected.take()
  }

  private func begin(_ byteCount: Int) {
    outstandingBytes = byteCount
    guard need != .never else { return }
    guard byteCount > ProxyLimits.memberWindowBytes.stream else { return collect(byteCount) }
    if need == .toMove {
      let fits = byteCount <= ProxyLimits.completeEventBytes && !memory.isShort
      if fits, completeEvent.tryResize(to: byteCount) { collect(byteCount) }
    } else if memory.isShort {
      collected = []
      wantedMemory.resize(to: byteCount)
      call.pause()
      memory.wait(self)
    } else {
      collect(byteCount)
    }
  }

  private func collect(_ byteCount: Int) {
    collectedMemory.resize(to: byteCount)
    if collected == nil { collected = [] }
    collected?.reserveCapacity(byteCount)
  }

  /// Continues a response that has waited for memory.
  func admit() {
    guard wantedMemory.bytes > 0 else { return }
    collect(wantedMemory.bytes)
    wantedMemory.resize(to: 0)
    call.resume()
  }

  // MARK: Flow control

  /// Widens the window of a busy call. A window cannot be taken back, so streams that may last for
  /// months get only half of that memory.
  func noteArrival(of byteCount: Int) {
    recent.bytes += byteCount
    guard extraWindow.bytes == 0, wantedMemory.bytes == 0,
      recent.bytes >= ProxyLimits.memberWindowBytes.stream / 4
    else { return }
    let now = Instant.now
    guard let since = exchange(&recent, with: (0, now)).since, now - since < .milliseconds(100),
      !isLasting || memory.windows.used < memory.windows.limit / 2,
      extraWindow.tryResize(to: ProxyLimits.extraWindowBytes)
    else { return }
    call.widenWindow(by: extraWindow.bytes)
  }

  /// Holds the member back if the client has too much to read.
  func noteUnread(_ byteCount: Int) {
    guard byteCount > ProxyLimits.streamUnreadBytes + extraWindow.bytes / 4 else { return }
    pausedMemory.resize(to: ProxyLimits.memberWindowBytes.stream + extraWindow.bytes)
    call.pause()
    connection.countUnread()
  }

  func clientHasRead() {
    pausedMemory.resize(to: 0)
    if collected == nil { completeEvent.resize(to: 0) }
    if wantedMemory.bytes == 0 { call.resume() }
  }
}
