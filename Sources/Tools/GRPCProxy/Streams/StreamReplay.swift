import ApusBase
import EtcdClient

/// Follows the messages of a lasting stream, so that it can continue at another member.
///
/// etcd's proxy resumes watches and renewals by itself, because it makes them with Go's client
/// (`newWatchBroadcast` and `keepAliveLoop` in grpcproxy). Clients that cannot resume rely on that.
protocol StreamReplay: AnyObject {
  /// An estimate of its memory.
  var byteCount: Int { get }
  /// False while the client has only a part of what must come from one member.
  var canMove: Bool { get }
  /// Whether the present member has yet to accept what it was sent at the start.
  var isStarting: Bool { get }
  /// A harmless call that fails where the stream could not continue; nil if it can anywhere.
  var trial: (method: EtcdMethod, request: Bytes)? { get }
  /// How long the stream waits for a hanging member if it cannot continue elsewhere.
  var hangTimeout: Duration { get }

  /// Returns the requests that bring a new call into the state of the previous one.
  func start(atApus: Bool) -> [Bytes]
  /// Returns what the member gets for a request of the client.
  func sending(_ request: Bytes) -> Bytes
  /// A request of the proxy's own, which it sends now and then; nil if none is needed.
  func refresh() -> Bytes?
  /// Takes a part of a response, or all of it.
  func scan(_ bytes: UnsafeRawBufferPointer)
  /// Called after the last part.
  func endResponse() -> ReplayVerdict
}

enum ReplayVerdict: Equatable {
  case relay
  /// The client has not asked for this response.
  case drop
  /// This member does not continue the stream.
  case refused
  /// This member has a lower revision than the client has seen. If it only lags, this linearizable
  /// read waits for it. If it was restored, and will use revisions again, the read fails.
  case behind(read: Bytes)
}
