import ApusBase
import ApusUsage
import EtcdAPI
import StoreActor
import Synchronization

/// Keeps a member's slowest recent calls, and limits the log lines about them. Its servers share it.
///
/// It keeps 16 calls of each minute, shared evenly between their causes. Writes that wait for a
/// write rate can use up the log lines. `Unlock`, `Proclaim` and `Leader` are reported without
/// their key.
final class SlowCalls: Sendable {
  /// It has a fixed size, so that no client decides how much memory it takes.
  struct Record: Sendable {
    let method: APIMethod
    let key: ShortKey
    let client: ShortKey
    let code: Int
    let times: CallTimes
  }

  private struct Kept {
    let endedAt: Instant
    let took: Duration
    let cause: CallStep
    let record: Record
  }

  /// Each minute has its own places, so that an earlier outage does not hide what is slow now.
  static let callsPerMinute = 16
  static let loggedPerSecond = 10

  private let minutes = Mutex(
    (0...SlowRequest.minutes).map { _ in
      var calls: [Kept] = []
      calls.reserveCapacity(SlowCalls.callsPerMinute + 1)
      return (number: UInt64(0), calls: calls)
    })
  private typealias LogRate = (until: Instant, logged: Int, skipped: Int)
  /// For warnings and for the other lines, which must not crowd those out.
  private let logs = Mutex([LogRate](repeating: (.zero, 0, 0), count: 2))

  /// - Returns: nil if this call must not be logged, or else how many were skipped before it.
  func admitToLog(isWarning: Bool, now: Instant) -> Int? {
    logs.withLock { logs in
      var log = logs[isWarning ? 0 : 1]
      defer { logs[isWarning ? 0 : 1] = log }
      if now >= log.until { (log.until, log.logged) = (now + .seconds(1), 0) }
      guard log.logged < Self.loggedPerSecond else {
        log.skipped += 1
        return nil
      }
      log.logged += 1
      return exchange(&log.skipped, with: 0)
    }
  }

  /// Evicts from the most frequent cause, so that a throttled client does not hide a slow disk.
  func keep(_ record: Record, took: Duration, now: Instant) {
    let new = Kept(endedAt: now, took: took, cause: record.times.longest, record: record)
    let number = now.nanoseconds / 60_000_000_000
    minutes.withLock { minutes in
      let slot = Int(number) % minutes.count
      if exchange(&minutes[slot].number, with: number) != number {
        minutes[slot].calls.removeAll(keepingCapacity: true)
      }
      let rank = minutes[slot].calls.indices.partitionPoint { minutes[slot].calls[$0].took >= took }
      minutes[slot].calls.insert(new, at: rank)
      guard minutes[slot].calls.count > Self.callsPerMinute else { return }
      let causes = minutes[slot].calls.map(\.cause)
      let counts = causes.map { cause in causes.count { $0 == cause } }
      if let most = counts.max(), let quickest = counts.lastIndex(of: most) {
        minutes[slot].calls.remove(at: quickest)
      }
    }
  }

  /// The slowest come first. As in the usage reports, a user sees only the keys that it may read,
  /// and no other client's name.
  func report(for caller: AuthCaller, _ auth: AuthState, now: Instant) throws -> [SlowRequest] {
    let recent = minutes.withLock { $0.flatMap(\.calls) }
      .filter { now - $0.endedAt < .seconds(60 * SlowRequest.minutes) }
    return try recent.sorted { $0.took > $1.took }.compactMap { kept in
      let (record, times) = (kept.record, kept.record.times)
      let key = record.key.withBytes { Bytes($0) }
      var client = record.client.withBytes { String(decoding: $0, as: UTF8.self) }
      if auth.isEnabled, !auth.isAdmin(caller) {
        let range = key.count == ShortKey.bytesMax ? KeyRange(prefix: key) : .single(key)
        guard !key.isEmpty else { return nil }
        do throws(EtcdError) { try auth.check(caller, .read, range) } catch {
          if error == .permissionDenied { return nil } else { throw error }
        }
        if client != "user:\(caller.name)" { client = "others" }
      }
      return SlowRequest(
        method: record.method.name.method, key: key, client: client, code: record.code,
        age: max(.zero, now - kept.endedAt), took: kept.took,
        steps: times.steps.map { .init(name: $0.name, meaning: $0.meaning, took: times[$0]) })
    }
  }
}
