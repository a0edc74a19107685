import ApusBase

/// How often a peer may ping: the server's side of gRPC keepalive.
struct PingPolicy {
  /// Pings closer together than this are strikes while calls are open.
  let intervalMin: Duration
  /// Without open calls the peer has no reason to ping more often than this.
  static let idleIntervalMin: Duration = .seconds(2 * 3600)
  /// Strikes forgiven; the next one ends the connection.
  static let strikesMax = 2

  private var strikes = 0
  private var lastPing: Instant?
  private var wroteSincePing = false

  init(intervalMin: Duration) {
    self.intervalMin = intervalMin
  }

  /// The server sent headers or data: a client may ping after that again.
  mutating func onWrite() {
    wroteSincePing = true
  }

  /// Returns false if this ping is one too many.
  mutating func onPing(now: Instant, hasOpenCalls: Bool) -> Bool {
    defer { lastPing = now }
    if wroteSincePing {
      wroteSincePing = false
      strikes = 0
      return true
    }
    let required = hasOpenCalls ? intervalMin : Self.idleIntervalMin
    if let lastPing, now < lastPing + required { strikes += 1 }
    return strikes <= Self.strikesMax
  }
}

/// Our own pings on a quiet connection.
struct Keepalive {
  enum OnTick: Equatable { case nothing, sendPing, dead }

  let interval: Duration
  let timeout: Duration
  private var lastRead: Instant
  private var pingSent: Instant?

  init(interval: Duration, timeout: Duration, now: Instant) {
    self.interval = interval
    self.timeout = timeout
    lastRead = now
  }

  /// Anything received proves the peer alive.
  mutating func onRead(now: Instant) {
    lastRead = now
    pingSent = nil
  }

  /// When ``tick(now:)`` has work.
  var dueAt: Instant { pingSent.map { $0 + timeout } ?? lastRead + interval }

  mutating func tick(now: Instant) -> OnTick {
    if let pingSent {
      return now >= pingSent + timeout ? .dead : .nothing
    }
    guard now - lastRead >= interval else { return .nothing }
    pingSent = now
    return .sendPing
  }
}

/// A budget that refills with time: bounds how fast a peer may open and reset streams.
struct TokenBucket {
  let burst: UInt64
  let perSecond: UInt64
  private var tokens: UInt64
  private var refilled: Instant = .zero

  init(burst: UInt64, perSecond: UInt64) {
    self.burst = burst
    self.perSecond = perSecond
    tokens = burst
  }

  mutating func isEmpty(now: Instant) -> Bool {
    if tokens == 0 { refill(now: now) }
    return tokens == 0
  }

  /// Takes one token; false if there is none.
  mutating func take(now: Instant) -> Bool {
    refill(now: now)
    guard tokens > 0 else { return false }
    tokens -= 1
    return true
  }

  private mutating func refill(now: Instant) {
    if now > refilled {
      let nanosecondsPerToken = 1_000_000_000 / max(perSecond, 1)
      let gained = (now - refilled).nanoseconds / max(nanosecondsPerToken, 1)
      if gained > 0 {
        tokens = gained >= burst ? burst : min(burst, tokens + gained)
        refilled = now
      }
    }
  }
}
