import ApusBase
import StoreActor

/// When the writer computes `HashKV`, and the results that wait for a segment to carry them.
struct HashSchedule {
  private static let pauseMin = Duration.seconds(2)
  /// A hash reads the whole store, so hashes may take only this part of the time: 0.5 %.
  private static let pauseFactor = 200
  private static let resultsMax = 16

  private var began: Instant?
  private var next = Instant.zero
  private var results: [KeyValueHash] = []

  /// Returns whether a hash is to be computed now.
  mutating func begin(now: Instant) -> Bool {
    guard began == nil, now >= next else { return false }
    began = now
    return true
  }

  mutating func finish(_ hash: KeyValueHash?, now: Instant) {
    next = now + max(Self.pauseMin, (now - (began ?? now)) * Self.pauseFactor)
    began = nil
    if let hash { results = results.suffix(Self.resultsMax - 1) + [hash] }
  }

  func results(through revision: Int64) -> [KeyValueHash] {
    results.filter { $0.revision <= revision }
  }

  mutating func remove(through revision: Int64) { results.removeAll { $0.revision <= revision } }
}
