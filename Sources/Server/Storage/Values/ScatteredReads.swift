import Glibc

/// Decides whether one thread asks the kernel for scattered values before it reads them.
///
/// A page fault reads up to megabytes around its page (`do_sync_mmap_readahead` in mm/filemap.c), and
/// a hint only the value. But a hint costs more than reading a cached value.
struct ScatteredReads {
  private static let readsPerCheck = 8
  private static let hintsPerFault = 1024

  private var reads = 0
  private var hintsUntil = 0
  private var faults = 0

  var needHints: Bool { reads < hintsUntil }

  mutating func count() {
    reads += 1
    guard reads % Self.readsPerCheck == 0 else { return }
    let now = majorPageFaults()
    if now != faults { (faults, hintsUntil) = (now, reads + Self.hintsPerFault) }
  }
}

/// How often the calling thread has waited for the disk in a page fault.
public func majorPageFaults() -> Int {
  var usage = rusage()
  // 1 is RUSAGE_THREAD (getrusage(2)), which Swift's Glibc module does not declare.
  getrusage(1, &usage)
  return usage.ru_majflt
}
