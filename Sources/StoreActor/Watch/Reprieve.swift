import ApusBase
import ApusScheduling

/// Keeps compacted history for watchers that are behind although their clients keep reading.
///
/// If such a watcher were cancelled, its client would list everything again, and add to the load that
/// has left it behind. Instead, writes are held back while they exceed half of its pace: first at this
/// member, and at the others too if that is not enough.
struct Reprieve {
  /// Longer than the pause that a slow or stopped client can cause with one read.
  private static let timeAlone = Limits.watcherPatience * 2

  /// The compact revision before the reprieve. Nothing from here on is removed while it lasts.
  let keptRevision: Int64
  private(set) var holdsWrites = false
  /// The oldest revision that was needed, and the store's revision, when it began.
  private let first: (needed: Int64, current: Int64)
  private let graceEnd: Instant
  private var heldSince: Instant
  private var hasFailedAlone = false

  init(keptRevision: Int64, needed: Int64, current: Int64, now: Instant) {
    self.keptRevision = keptRevision
    first = (needed, current)
    (heldSince, graceEnd) = (now, now + Limits.watcherGrace)
  }

  var needsPeers: Bool { holdsWrites && hasFailedAlone }

  /// - Parameter isReading: whether a client has just read. Writes wait for no other.
  /// - Returns: false if the watchers keep losing ground, for example to writes at an etcd member.
  mutating func update(needed: Int64, current: Int64, isReading: Bool, now: Instant) -> Bool {
    if !holdsWrites { heldSince = now }
    holdsWrites = isReading && 2 * (current - first.current) > needed - first.needed
    hasFailedAlone = isReading && (hasFailedAlone || now - heldSince >= Self.timeAlone)
    return now < graceEnd || current - needed <= 2 * (first.current - first.needed)
  }
}
