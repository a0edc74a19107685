import ApusBase
import Glibc

/// Where in the mapped files records were found, so that the next read of one needs no search.
///
/// The keys of a range lie all over a store that has lived, and each search of LMDB's tree misses the processor's
/// caches several times. A direct-mapped table of 16 MiB, whose pages take memory only once they are used.
///
/// LMDB promises a pointer only until its transaction ends. ``ReadView`` says why a place holds for longer, and
/// `RecordCacheTests` tests that against the installed LMDB. Each use of a place also verifies the record's checksum,
/// which covers the revision, so a place that no longer holds costs a search and never yields another record.
struct RecordCache: ~Copyable {
  /// What the tree holds, checksums included, and the value if that lies apart.
  typealias Found = (stored: UnsafeRawBufferPointer, value: UnsafeRawPointer?)

  private struct Slot {
    var main: Int64
    var sub: UInt32
    var byteCount: UInt32
    var start: UnsafeRawPointer?
    var value: UnsafeRawPointer?
  }

  private static let slotCount = 1 << 19
  private static let byteCount = slotCount * MemoryLayout<Slot>.stride

  private static let slotsAhead = 32
  private static let recordsAhead = 12

  /// Nil while the cache is empty.
  private var slots: UnsafeMutablePointer<Slot>?

  deinit { if let slots { munmap(slots, Self.byteCount) } }

  func record(at revision: Revision) -> Found? {
    guard let slot = slots?[Self.index(of: revision)], let start = slot.start,
      slot.main == revision.main, Int64(slot.sub) == revision.sub
    else { return nil }
    return (UnsafeRawBufferPointer(start: start, count: Int(slot.byteCount)), slot.value)
  }

  /// Has the processor fetch a few records at once.
  func prefetch(_ revisions: [Revision]) {
    for revision in revisions { prefetchSlot(of: revision) }
    for revision in revisions { prefetchRecord(at: revision) }
  }

  /// For who reads many, before each: the next ones arrive while this one is copied.
  func prefetch(behind position: Int, of revisions: UnsafeBufferPointer<Revision>) {
    func due(_ distance: Int) -> Range<Int> {
      let next = position + distance
      return ((position == 0 ? 0 : next - 1)..<next).clamped(to: revisions.indices)
    }
    for ahead in due(Self.slotsAhead) { prefetchSlot(of: revisions[ahead]) }
    for ahead in due(Self.recordsAhead) { prefetchRecord(at: revisions[ahead]) }
  }

  private func prefetchSlot(of revision: Revision) {
    if let slots { prefetchMemory(at: slots + Self.index(of: revision), byteCount: 1) }
  }

  /// Its beginning, if its place is known; the processor finds the rest by itself.
  private func prefetchRecord(at revision: Revision) {
    guard let (stored, value) = record(at: revision) else { return }
    prefetchMemory(at: stored.baseAddress, byteCount: min(stored.count, 320))
    prefetchMemory(at: value, byteCount: 1024)
  }

  mutating func insert(_ found: Found, at revision: Revision) {
    guard let sub = UInt32(exactly: revision.sub) else { return }
    if slots == nil {
      let zeros = mmap(
        nil, Self.byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
      guard zeros != MAP_FAILED else { return }
      slots = zeros?.bindMemory(to: Slot.self, capacity: Self.slotCount)
    }
    slots?[Self.index(of: revision)] = Slot(
      main: revision.main, sub: sub, byteCount: UInt32(found.stored.count),
      start: found.stored.baseAddress, value: found.value)
  }

  /// Consecutive revisions never collide; the changes of one transaction are spread by the golden ratio.
  private static func index(of revision: Revision) -> Int {
    Int(truncatingIfNeeded: revision.main &+ revision.sub &* 324_027) & (slotCount - 1)
  }
}
