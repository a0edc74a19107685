import ApusBase
import ApusScheduling

/// Judges from major page faults whether a read of the store's files would wait for the disk.
///
/// Linux has no cheap way to ask whether scattered pages are in memory.
struct ColdFileDetector {
  /// The files count as warm again after so many rows without a page fault, for each recent fault of
  /// the store's thread. Cold reads take three times the CPU time, which a busy member must not pay for
  /// long after a few evicted pages. But reads of cached keys must not hide a store that is mostly cold.
  static let warmRowsPerFault = 2500

  private(set) var isCold: Bool
  private var coldUntil: Instant
  /// Since the last check that found none. A very slow disk allows only a few between two checks.
  private var consecutiveFaults = 0
  private var rowsSinceFault = 0
  /// Of the store's thread, since ``coldUntil`` last ran out.
  private var recentFaults = 0

  /// - Parameter awaitsReadAhead: the files then stay cold until the detector is replaced.
  init(awaitsReadAhead: Bool = false) {
    isCold = awaitsReadAhead
    coldUntil = awaitsReadAhead ? .never : .zero
  }

  /// Takes the page faults of the store's thread since the last check.
  mutating func check(storeFaults count: Int, now: () -> Instant) {
    consecutiveFaults = count == 0 ? 0 : consecutiveFaults + count
    if count > 0 { recentFaults = now() < coldUntil ? recentFaults + count : consecutiveFaults }
    note(faults: consecutiveFaults, now: now)
    guard isCold, coldUntil != .never else { return }
    let warmRows = max(recentFaults, Limits.coldPageFaults) * Self.warmRowsPerFault
    isCold = rowsSinceFault < warmRows && now() < coldUntil
  }

  mutating func readerFetched(rows: Int, faults: Int, now: () -> Instant) {
    rowsSinceFault += rows
    note(faults: faults, now: now)
  }

  private mutating func note(faults count: Int, now: () -> Instant) {
    guard count >= (isCold ? 1 : Limits.coldPageFaults) else { return }
    (isCold, coldUntil, rowsSinceFault) = (true, max(coldUntil, now() + Limits.coldTime), 0)
  }
}
