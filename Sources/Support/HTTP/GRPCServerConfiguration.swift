public import ApusScheduling

/// What a server session allows and announces.
public struct GRPCServerConfiguration: Sendable {
  /// Largest message accepted, after decompression too.
  public var receiveMessageBytesMax = 2_097_152
  /// Announced limit of open streams; nil announces none.
  public var concurrentStreamsMax: Int?
  /// Streams beyond this are refused even when no limit is announced.
  public var openStreamsMax = 100_000
  /// Announced and enforced size of a request's header list (names + values + 32 each).
  public var headerListBytesMax = 65_536
  public var streamWindowBytes = 1 << 20
  /// If set, a message that exceeds `streamWindowBytes` waits for ``ServerCall/widenWindow()``,
  /// which gives its stream a window of this size.
  public var wideWindowBytes: Int?
  public var connectionWindowBytes = 16 << 20
  /// The low watermark: `callWritable` is called when a call's queue drains to this many bytes.
  public var writableLowBytes = 64 << 10
  /// Whether pings faster than the policy end the connection.
  public var enforcesPingPolicy = true
  public var pingIntervalMin: Duration = .seconds(5)
  public var keepaliveInterval: Duration = .seconds(7200)
  public var keepaliveTimeout: Duration = .seconds(20)
  /// How long a graceful shutdown waits for the peer to have seen the first GOAWAY.
  public var drainNoticeTime: Duration = .seconds(5)
  /// The rate limit on a client's cancellations, as a burst size and a rate per second. While a
  /// client exceeds it, its new calls are refused.
  public var streamResetsBurst: UInt64 = 10_000
  public var streamResetsPerSecond: UInt64 = 2_000
  /// The connection is closed after this many calls were refused by that rate limit.
  public var streamRefusalsBurst: UInt64 = 15_000
  /// Limits the memory of partly received messages across sessions. Nil means no limit.
  public var receiveBudget: Budget?
  /// While more than this of `receiveBudget` is available, even a message that waits for its wide
  /// window gets its first window refilled.
  public var refillReserveBytes = Int.max
  /// Hand requests that are not gRPC to `httpRequest`; otherwise they get HTTP 415.
  public var acceptsHTTP = false
  /// The known method paths. ``ServerCall/route`` is an index into them, so that a call need not
  /// allocate its path.
  public var routes: [String] = []

  public init() {}

  /// Configures the server's keepalive pings as etcd does (embed/etcd.go): if either duration is 0,
  /// both keep gRPC's defaults.
  public mutating func setKeepalive(interval: Duration, timeout: Duration) {
    guard interval > .zero, timeout > .zero else { return }
    keepaliveInterval = interval
    keepaliveTimeout = timeout
  }
}

/// What a server session tells its owner. Every call comes from inside `receive`, `appendOutput`
/// or `close` of the session. Calls and the session may be used freely from here, except that
/// `receive` and `appendOutput` must not be entered again.
public protocol GRPCServerDelegate: AnyObject {
  /// A gRPC request's headers have arrived.
  func callStarted(_ call: ServerCall)
  /// A message has begun whose rest waits for ``ServerCall/widenWindow()``. At most once per call.
  func call(_ call: ServerCall, announced byteCount: Int)
  /// One whole message, decompressed; the memory is valid only during this call.
  func call(_ call: ServerCall, received message: UnsafeRawBufferPointer)
  /// The client has sent its last message.
  func callHalfClosed(_ call: ServerCall)
  /// The call is gone before it was finished: reset, connection lost, or refused by the session
  /// for a protocol fault. Exactly once, never after `reply` or `finish`.
  func callCancelled(_ call: ServerCall)
  /// The queue of a call has drained to the low mark after having been above it.
  func callWritable(_ call: ServerCall)
  /// The head of a request that is not gRPC (only with `acceptsHTTP`): answer with `respond` or
  /// `beginResponse`, at any time from here on. `callCancelled` follows if the peer goes away before.
  func httpRequest(_ request: ServerCall, method: String)
  /// A piece of such a request's body, unless it is answered already; valid only during this call.
  func httpRequest(_ request: ServerCall, received bytes: UnsafeRawBufferPointer)
  /// The end of such a request's body, unless it is answered already.
  func httpRequestEnded(_ request: ServerCall)
}

extension GRPCServerDelegate {
  public func call(_ call: ServerCall, announced byteCount: Int) { call.widenWindow() }
}
