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

/// Recent writes, which drain at the write rate. It counts as full at one second of that rate.
private struct LeakyBucket {
  private var bytes = 0.0
  private var filledAt = Instant.zero

  func level(rate: Int, now: Instant) -> Double {
    max(0, bytes - now.seconds(since: filledAt) * Double(rate))
  }

  /// A member that catches up applies minutes of writes at once. The bucket therefore takes no
  /// more than eight client servers can admit concurrently.
  mutating func add(_ written: Int, rate: Int, now: Instant) {
    let (before, most) = (level(rate: rate, now: now), Double(3 * rate + 8 * written))
    (bytes, filledAt) = (max(before, min(before + Double(written), most)), now)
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
  /// Such a timestamp still fits when larger updates have used up their headroom.
  private static let tinyGrowthBytes = 128
  private static let smallValueBytes = 16 << 10
  private static let headroomBytesMin = 64 << 10
  private static let rateWindow = 10.0

  /// A new rate starts without the debt of the old one, so that raising it helps at once.
  public var limits: QuotaLimits {
    didSet { if limits.writeRate != oldValue.writeRate { emptyBuckets() } }
  }
  public private(set) var keys: Int
  public private(set) var bytes: Int
  private var allWrites = LeakyBucket()
  /// One large write can fill the other bucket for minutes, which must not stop lease renewals.
  private var smallUpdates = LeakyBucket()
  private var window: (start: Instant, bytes: Int, previousBytes: Int)

  public init(limits: QuotaLimits, keys: Int, bytes: Int, now: Instant) {
    self.limits = limits
    self.keys = keys
    self.bytes = bytes
    window = (now, 0, 0)
  }

  // MARK: - Counting

  /// Counts one revision. Its keys and bytes may be negative.
  public mutating func applied(_ change: QuotaCharge, now: Instant) {
    keys += change.keys
    bytes += change.bytes
    advanceWindow(to: now)
    window.bytes += change.written
    guard let rate = limits.writeRate else { return }
    allWrites.add(change.written, rate: rate, now: now)
    // The margin covers everything that was admitted as small by an estimate of its size.
    if change.keys <= 0, change.written <= Self.smallValueBytes / 8 * 9 {
      smallUpdates.add(change.written, rate: rate, now: now)
    }
  }

  /// Forgets the writes so far, because they were replayed and not made at this rate.
  public mutating func resetRate(now: Instant) {
    emptyBuckets()
    window = (now, 0, 0)
  }

  private mutating func emptyBuckets() {
    (allWrites, smallUpdates) = (LeakyBucket(), LeakyBucket())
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
      let spare =
        (isSmall ? ceiling(above: limit, growth: charge.bytes) : limit) - bytes - charge.bytes
      guard spare >= 0 else { return .refuse(.bytes) }
      if inFlight.bytes > min(spare, limit / 100) { mustWait = true }
    }
    if let rate = limits.writeRate {
      // Any room admits a write, so that a value larger than the rate can be written at all.
      let bucket = isSmall && charge.written <= Self.smallValueBytes ? smallUpdates : allWrites
      let spare = rate - Int(bucket.level(rate: rate, now: now))
      guard spare > 0 else { return .refuse(.writeRate) }
      if inFlight.written > min(spare, rate / 4) { mustWait = true }
    }
    return mustWait ? .wait : .admit
  }

  /// Small updates need a bound too, or a client could fill the store by appending to its values.
  /// It depends only on the definition, so neither writes nor restarts move it.
  private func ceiling(above limit: Int, growth: Int) -> Int {
    let base = max(limit, limits.bytesWhenSet)
    return base + max(base / 4, Self.headroomBytesMin) * (growth <= Self.tinyGrowthBytes ? 2 : 1)
  }

  /// The text of a refusal.
  public func explain(_ resource: QuotaResource, prefix: Bytes, showsUse: Bool, now: Instant)
    -> String
  {
    let limit = limits[resource] ?? 0
    let recent = Int(allWrites.level(rate: limit, now: now))
    let retry = showsUse && limit > 0 ? "retry in \(max(1, recent / limit)) s" : "retry later"
    let (unit, use, advice) =
      switch resource {
      case .bytes: ("bytes", "\(bytes) are in use", "delete unneeded keys")
      case .keys: ("keys", "\(keys) are in use", "delete unneeded keys")
      case .writeRate: ("bytes written per second", "recent writes use \(recent)", retry)
      }
    return "apus: the write exceeds the quota of prefix \(GoText.quote(prefix)): the limit is "
      + "\(limit) \(unit)\(showsUse ? ", and \(use)" : ""); \(advice), or have the quota raised"
  }
}
