/// What bounds the proxy's memory and its waits.
enum ProxyLimits {
  /// A stream takes no further responses from its member while this much waits for its client.
  static let streamUnreadBytes = 32 << 10
  /// No stream of a connection does while this much waits in all, because many small responses add
  /// up. The member then sees a slow client, and treats it as one.
  static let connectionUnreadBytes = 8 << 20
  /// What a member may send beyond those two, before it notices.
  static let memberWindowBytes = (stream: 64 << 10, connection: 4 << 20)
  /// What a busy stream gets in addition, while memory lasts.
  static let extraWindowBytes = 1 << 20
  /// The largest watch response that is held back until it is complete. gRPC clients take no more
  /// by default.
  static let completeEventBytes = 4 << 20
  /// A client has stalled if it reads less than this in this time.
  static let stall: (bytes: Int, time: Duration) = (64 << 10, .seconds(5))

  /// A stream takes no further requests from its client while this much waits for its member.
  static let streamUnsentBytes = 64 << 10
  /// What a client may send on a stream before the proxy has made room for the rest.
  static let firstWindowBytes = 65_535
  /// The larger writes of one connection that may be under way together.
  static let uploadBytes = 16 << 20
  /// The JSON requests of one HTTP/2 connection, each of which needs a connection to a member.
  static let jsonRequestsMax = 1000

  /// For a client to say what it wants, once it has connected.
  static let greetingTime: Duration = .seconds(60)
  /// Before a stream is resumed a second time without success in between.
  static let resumeDelay: Duration = .milliseconds(100)
  /// How often the positions of idle watchers, and the simple tokens in use, are refreshed.
  static let refreshInterval: Duration = .seconds(30)
  /// For open calls, once the proxy has been told to stop. Watches never end by themselves.
  static let drainTime: Duration = .seconds(2)
}
