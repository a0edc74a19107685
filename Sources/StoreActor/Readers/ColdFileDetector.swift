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
  /// The rows read since the files became cold, less ``warmRowsPerFault`` for each further fault.
  private var rowBalance = 0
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
    note(faults: isCold ? count : consecutiveFaults, now: now)
    guard isCold, coldUntil != .never else { return }
    let warmRows = max(recentFaults, Limits.coldPageFaults) * Self.warmRowsPerFault
    isCold = rowBalance < warmRows && now() < coldUntil
  }

  mutating func readerFetched(rows: Int, faults: Int, now: () -> Instant) {
    rowBalance += rows
    note(faults: faults, now: now)
  }

  private mutating func note(faults count: Int, now: () -> Instant) {
    guard count >= (isCold ? 1 : Limits.coldPageFaults) else { return }
    // Starting from zero again would let one fault in ten thousand rows keep the files cold for ever.
    rowBalance = isCold ? max(0, rowBalance - count * Self.warmRowsPerFault) : 0
    (isCold, coldUntil) = (true, max(coldUntil, now() + Limits.coldTime))
  }
}
