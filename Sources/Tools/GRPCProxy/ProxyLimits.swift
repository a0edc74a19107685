/// What bounds the proxy's memory and its waits.
enum ProxyLimits {
  /// A stream takes no further responses from its member while this much waits for its client.
  static let streamUnreadBytes = 256 << 10
  /// No stream of a connection does while this much waits in all, because many small responses add
  /// up. The member then sees a slow client, and treats it as one.
  static let connectionUnreadBytes = 8 << 20
  /// What a member may send beyond those two, before it notices.
  static let memberWindowBytes = (stream: 1 << 20, connection: 4 << 20)

  /// A stream takes no further requests from its client while this much waits for its member.
  static let streamUnsentBytes = 64 << 10
  /// What a client may send on a stream before the proxy has made room for the rest.
  static let firstWindowBytes = 65_535
  /// The larger writes of one connection that may be under way together.
  static let uploadBytes = 16 << 20
  /// The requests of all clients. Beyond it they are refused.
  static let requestMemoryBytes = 256 << 20

  /// For a client to say what it wants, once it has connected.
  static let greetingTime: Duration = .seconds(60)
  /// For open calls, once the proxy has been told to stop. Watches never end by themselves.
  static let drainTime: Duration = .seconds(2)
}
