public import ApusBase

/// What writes add under one quota.
public struct QuotaCharge: Equatable, Sendable {
  /// The most that a record takes beyond its key and value, in all but extreme cases.
  public static let recordOverhead = 32

  public var keys = 0
  public var bytes = 0
  /// The whole new records, which count against the write rate.
  public var written = 0

  public init() {}

  /// An upper bound for one put. Shrinking earns no credit, because it is not applied yet.
  ///
  /// - Parameter old: the size of the current value; nil if the key is new.
  public init(keyBytes: Int, valueBytes: Int, replacing old: Int?) {
    written = keyBytes + valueBytes + Self.recordOverhead
    keys = old == nil ? 1 : 0
    bytes = old.map { max(0, valueBytes - $0) } ?? written
  }

  public func combined(with other: Self, by combine: (Int, Int) -> Int) -> Self {
    var result = self
    result.keys = combine(keys, other.keys)
    result.bytes = combine(bytes, other.bytes)
    result.written = combine(written, other.written)
    return result
  }
}

/// The use of one quota, and the rules by which it admits writes.
///
/// Every member applies every write, so each one knows the use of the whole cluster, except for the
/// writes that others have in flight. Limiting these to a small share bounds the overshoot.
public struct QuotaBalance: Sendable {
  public enum Decision: Equatable, Sendable {
    case admit
    /// Decide again when a write in flight has been applied.
    case wait
    case refuse(QuotaResource)
  }

  /// Kubernetes adds a timestamp or a finalizer to an object in order to delete it.
  private static let smallGrowthBytes = 1024
  private static let smallValueBytes = 16 << 10
  private static let headroomBytesMin = 64 << 10
  private static let rateWindow = 10.0

  public var limits: QuotaLimits
  public private(set) var keys: Int
  public private(set) var bytes: Int
  /// The use without the latest small updates. It exceeds a limit that was set below the use.
  private var baseBytes: Int
  /// A leaky bucket, which drains at the write rate and holds one second of it.
  private var bucket = (bytes: 0.0, at: Instant.zero)
  private var window: (start: Instant, bytes: Int, previousBytes: Int)

  public init(limits: QuotaLimits, keys: Int, bytes: Int, now: Instant) {
    self.limits = limits
    self.keys = keys
    self.bytes = bytes
    baseBytes = bytes
    window = (now, 0, 0)
  }

  // MARK: - Counting

  /// Counts one revision. Its keys and bytes may be negative.
  public mutating func applied(_ change: QuotaCharge, now: Instant) {
    keys += change.keys
    bytes += change.bytes
    let isSmall = change.keys <= 0 && change.bytes <= 2 * Self.smallGrowthBytes
    baseBytes = isSmall ? min(baseBytes, bytes) : bytes
    advanceWindow(to: now)
    window.bytes += change.written
    guard let rate = limits.writeRate else { return }
    // A member that catches up applies minutes of writes at once. The bucket therefore takes no
    // more than eight client servers can admit concurrently.
    let (level, most) = (bucketLevel(now: now), Double(3 * rate + 8 * change.written))
    bucket = (max(level, min(level + Double(change.written), most)), now)
  }

  /// Forgets the writes so far, because they were replayed and not made at this rate.
  public mutating func resetRate(now: Instant) { (bucket, window) = ((0, now), (now, 0, 0)) }

  private func bucketLevel(now: Instant) -> Double {
    max(0, bucket.bytes - now.seconds(since: bucket.at) * Double(limits.writeRate ?? 0))
  }

  private mutating func advanceWindow(to now: Instant) {
    let age = now.seconds(since: window.start)
    guard age >= Self.rateWindow else { return }
    window =
      age < 2 * Self.rateWindow
      ? (window.start + .seconds(Self.rateWindow), 0, window.bytes) : (now, 0, 0)
  }

  /// The write rate is the mean of about the last ten seconds.
  public func use(now: Instant) -> UsageFigures {
    var current = self
    current.advanceWindow(to: now)
    let overlap = 1 - now.seconds(since: current.window.start) / Self.rateWindow
    let written = Double(current.window.bytes) + overlap * Double(current.window.previousBytes)
    var use = UsageFigures()
    (use.keys, use.liveBytes, use.writeRate) = (keys, bytes, Int(written / Self.rateWindow))
    return use
  }

  // MARK: - Admitting

  /// Only applied writes cause a refusal, because those in flight may fail or add less.
  ///
  /// - Parameter inFlight: what the asking server has admitted, but not yet seen applied.
  public func decide(_ charge: QuotaCharge, inFlight: QuotaCharge, now: Instant) -> Decision {
    var mustWait = false
    let isSmall = charge.keys == 0 && charge.bytes <= Self.smallGrowthBytes
    if let limit = limits.keys, charge.keys > 0 {
      let spare = limit - keys - charge.keys
      guard spare >= 0 else { return .refuse(.keys) }
      if inFlight.keys > min(spare, limit / 100) { mustWait = true }
    }
    if let limit = limits.bytes, charge.bytes > 0 {
      let spare = (isSmall ? ceiling(above: limit) : limit) - bytes - charge.bytes
      guard spare >= 0 else { return .refuse(.bytes) }
      if inFlight.bytes > min(spare, limit / 100) { mustWait = true }
    }
    if let rate = limits.writeRate {
      // Any room admits a write, so that a value larger than the rate can be written at all.
      // Small updates have a second of their own, so that other writes do not crowd them out.
      let burst = isSmall && charge.written <= Self.smallValueBytes ? 2 * rate : rate
      let spare = burst - Int(bucketLevel(now: now))
      guard spare > 0 else { return .refuse(.writeRate) }
      if inFlight.written > min(spare, rate / 4) { mustWait = true }
    }
    return mustWait ? .wait : .admit
  }

  /// Small updates need a bound too, or a client could fill the store by appending to its values.
  private func ceiling(above limit: Int) -> Int {
    let base = max(limit, baseBytes)
    return base + max(base / 4, Self.headroomBytesMin)
  }

  /// The text of a refusal.
  public func explain(_ resource: QuotaResource, prefix: Bytes, showsUse: Bool, now: Instant)
    -> String
  {
    let limit = limits[resource] ?? 0
    let (unit, use, advice) =
      switch resource {
      case .bytes: ("bytes", "\(bytes) are in use", "delete unneeded keys")
      case .keys: ("keys", "\(keys) are in use", "delete unneeded keys")
      case .writeRate:
        (
          "bytes written per second", "recent writes use \(Int(bucketLevel(now: now)))",
          "retry with backoff"
        )
      }
    return "apus: the write exceeds the quota of prefix \(GoText.quote(prefix)): the limit is "
      + "\(limit) \(unit)\(showsUse ? ", and \(use)" : ""); \(advice), or have the quota raised"
  }
}
