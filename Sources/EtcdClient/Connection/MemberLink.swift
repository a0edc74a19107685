// The connections to one member.

import ApusActors
import ApusHTTP

/// The connections to one endpoint, and the health of the member behind it. Loop thread only.
///
/// One connection is enough unless the server limits the concurrent streams of a connection. Then
/// long-lived streams may use half of the first connection, so that they never block unary calls,
/// and further connections are opened for the rest.
final class MemberLink {
  let endpoint: Endpoint
  var health = MemberHealth()
  private let makeChannel: () -> Channel
  private let primary: Channel
  private var overflow: [Channel] = []
  /// The connections of ``RelayLink``s, whose calls the health monitor looks after too.
  var guests: [ObjectIdentifier: Channel] = [:]
  /// False until ``identify()`` has shown it. It is remembered while the member is unreachable.
  private(set) var runsApus = false
  private weak var identified: Transport?

  init(endpoint: Endpoint, makeChannel: @escaping () -> Channel) {
    self.endpoint = endpoint
    self.makeChannel = makeChannel
    primary = makeChannel()
  }

  /// The connection for unary calls, if it is ready.
  var transport: Transport? { primary.readyTransport }

  /// All connections that may carry calls.
  var transports: [Transport] { channels.flatMap(\.transports) }

  private var channels: [Channel] { [primary] + overflow + guests.values }

  /// Why the member cannot be reached; nil unless the last connection or attempt has failed.
  var lastError: String? { primary.lastError }

  /// Where further connections go while the name does not resolve. The name comes first, because an
  /// idle connection does not notice that its host has vanished.
  var lastKnownIP: String? { transport?.peerHost }

  func connectIfIdle() { primary.connectIfIdle() }

  /// Finds out whether the member runs Apus, once for each connection, because a restart may have
  /// replaced the program.
  ///
  /// gRPC refuses an unknown method in other words than an unknown service. Unlike a real call, this
  /// needs neither a login nor a leader, and leaves no entry in the member's audit log.
  func identify() {
    guard let transport, transport !== identified else { return }
    identified = transport
    runsApus = false
    let call = transport.startCall(
      .other, kind: .probe, metadata: [HTTPField(":path", "/apuspb.Usage/None")])
    call.onEnd = { [weak self] status in
      self?.runsApus = status.message == "unknown method None for service apuspb.Usage"
    }
    call.send([])
    call.halfClose()
  }

  /// Returns a connection with room for a long-lived stream, or starts to open one and returns nil.
  func transportForStream() -> Transport? {
    guard let transport else { return nil }
    if transport.streamCount < transport.callsMax / 2 { return transport }
    var unconnected: Channel?
    for channel in overflow {
      guard let transport = channel.readyTransport else {
        unconnected = unconnected ?? channel
        continue
      }
      if transport.streamCount < max(transport.callsMax, 1) { return transport }
    }
    if unconnected == nil { overflow.append(makeChannel()) }
    (unconnected ?? overflow.last)?.connectIfIdle()
    return nil
  }

  /// Ends the calls that can continue at another member.
  func moveCalls() {
    for transport in transports { transport.moveCalls() }
  }

  /// Ends all connections and their calls.
  func close() {
    for channel in channels { channel.close() }
  }
}
