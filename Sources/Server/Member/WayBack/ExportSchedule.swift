import ApusBase
import StoreActor

/// Decides when etcd's database is written anew.
struct ExportSchedule {
  /// What matters of the store at one moment.
  struct Point {
    var index: LogIndex
    /// Roughly the bytes of all entries that this process has applied.
    var entryBytes: Int
    var membership: Membership
    var alarms: [AlarmSet.Alarm]
  }

  /// Spares a small store the syncs of frequent exports, and a failing disk the retries.
  static let pause: Duration = .seconds(10)
  private static let pauseMax: Duration = .seconds(600)

  private let ageMax: Duration
  /// Nil until this process has written the database.
  private(set) var exported: (point: Point, fileBytes: Int)?
  private var firstMissedChange: Instant?
  private var pauseEnd = Instant.zero
  /// Doubles with each failure in a row.
  private var retryDelay: Duration?
  private var isRequested = false

  init(ageMax: Duration) { self.ageMax = ageMax }

  var isFailing: Bool { retryDelay != nil }

  /// For how long the database has lacked a change.
  func age(at now: Instant) -> Duration { firstMissedChange.map { now - $0 } ?? .zero }

  mutating func request() { isRequested = true }

  /// - Parameter walFreeBytes: the free space on the WAL's disk.
  mutating func isDue(at store: Point, walFreeBytes: Int64, now: Instant) -> Bool {
    if firstMissedChange == nil, store.index != exported?.point.index { firstMissedChange = now }
    if isFailing { return now >= pauseEnd }
    guard let (last, fileBytes) = exported, !isRequested else { return true }
    // etcd exits when it replays a higher version than its own, and its releases differ in how they
    // replay added learners and the requests during an alarm.
    if store.membership != last.membership || store.alarms != last.alarms { return true }
    guard firstMissedChange != nil else { return false }
    // Waiting for as many bytes as the file has at most doubles the bytes written.
    let isLogLong = store.entryBytes - last.entryBytes >= min(Int64(fileBytes), walFreeBytes)
    return age(at: now) >= ageMax || isLogLong && now >= pauseEnd
  }

  mutating func began() { isRequested = false }

  /// - Parameter missedSince: when the export began, if the store has changed since.
  mutating func succeeded(at point: Point, fileBytes: Int, missedSince: Instant?, now: Instant) {
    exported = (point, fileBytes)
    (firstMissedChange, retryDelay, pauseEnd) = (missedSince, nil, now + Self.pause)
  }

  /// - Parameter hasWritten: false if the attempt has cost nothing.
  mutating func failed(hasWritten: Bool, now: Instant) {
    let delay =
      hasWritten ? min(retryDelay.map { $0 * 2 } ?? Self.pause, Self.pauseMax) : Self.pause
    (retryDelay, pauseEnd) = (delay, now + delay)
  }

  mutating func databaseRemoved() { exported = nil }
}
