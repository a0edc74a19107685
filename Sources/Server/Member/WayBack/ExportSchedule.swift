import ApusBase
import StoreActor

/// Decides when etcd's database is updated, and when the WAL records that as a snapshot.
struct ExportSchedule {
  /// What matters of the store at one moment.
  struct Point {
    var index: LogIndex
    /// Roughly the bytes of all entries that this process has applied.
    var entryBytes: Int
    var membership: Membership
    var alarms: [AlarmSet.Alarm]
    /// Changes when a snapshot is installed, or a defragmentation erases old values.
    var generation: UInt64 = 0

    /// etcd exits when it replays a higher version than its own, and its releases differ in how they
    /// replay added learners and the requests during an alarm.
    fileprivate func canBeReplayed(after other: Point) -> Bool {
      membership == other.membership && alarms == other.alarms && generation == other.generation
    }
  }

  /// Spares a small store the syncs of frequent exports, and a failing disk the retries.
  static let pause: Duration = .seconds(10)
  private static let pauseMax: Duration = .seconds(600)
  /// The writes that etcd may have to replay: about one segment of the WAL.
  private static let replayBytesMax = 64 << 20

  private let ageMax: Duration
  /// Nil until this process has written the database.
  private(set) var exported: Point?
  private var snapshot: Point?
  private var firstMissedChange: Instant?
  private var pauseEnd = Instant.zero
  /// Doubles with each failure in a row.
  private var retryDelay: Duration?

  init(ageMax: Duration) { self.ageMax = ageMax }

  var isFailing: Bool { retryDelay != nil }

  /// For how long the database has lacked a change.
  func age(at now: Instant) -> Duration { firstMissedChange.map { now - $0 } ?? .zero }

  /// An estimate of what the database lacks.
  func missingBytes(at entryBytes: Int) -> Int { max(0, entryBytes - (exported?.entryBytes ?? 0)) }

  /// - Parameter bytesMax: a lower limit than the usual one for what the database may lack.
  mutating func isDue(at store: Point, bytesMax: Int64, now: Instant) -> Bool {
    if firstMissedChange == nil, store.index != exported?.index { firstMissedChange = now }
    if isFailing { return now >= pauseEnd }
    guard let exported, store.canBeReplayed(after: exported) else { return true }
    guard firstMissedChange != nil else { return false }
    let isLogLong = missingBytes(at: store.entryBytes) >= min(bytesMax, Int64(Self.replayBytesMax))
    return age(at: now) >= ageMax || isLogLong && now >= pauseEnd
  }

  /// Snapshots are rare, because one that falls into a copy of the directory leaves the copy's WAL
  /// ahead of its database.
  func needsSnapshot(at point: Point) -> Bool {
    guard let snapshot, point.canBeReplayed(after: snapshot) else { return true }
    return point.entryBytes - snapshot.entryBytes >= Self.replayBytesMax
  }

  mutating func recordedSnapshot(at point: Point) { snapshot = point }

  /// - Parameter missedSince: when the store was pinned, if it has changed since.
  mutating func succeeded(at point: Point, missedSince: Instant?, now: Instant) {
    exported = point
    (firstMissedChange, retryDelay, pauseEnd) = (missedSince, nil, now + Self.pause)
  }

  /// - Parameter hasWritten: false if the attempt has cost nothing.
  mutating func failed(hasWritten: Bool, now: Instant) {
    let delay =
      hasWritten ? min(retryDelay.map { $0 * 2 } ?? Self.pause, Self.pauseMax) : Self.pause
    (retryDelay, pauseEnd) = (delay, now + delay)
  }

  mutating func databaseRemoved() { (exported, snapshot) = (nil, nil) }
}
