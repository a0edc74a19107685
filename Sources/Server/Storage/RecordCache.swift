import ApusBase
import Glibc

/// Caches the addresses of records in the memory-mapped files, so that reading one again needs no
/// search.
///
/// In an aged database the records of a range are scattered, and each LMDB search has several CPU
/// cache misses. This is a direct-mapped table of 16 MiB, whose pages use memory only once they are
/// touched.
///
/// LMDB guarantees a pointer only until its transaction ends. ``ReadView`` explains why an address
/// stays valid for longer, and `RecordCacheTests` tests that against the installed LMDB. Each hit
/// also verifies the record's checksum, which covers the revision, so a stale address costs a
/// search and never yields the wrong record.
struct RecordCache: ~Copyable {
  /// The bytes in LMDB, including checksums, and the value's address if it is in a value file.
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

  /// Prefetches several records into the CPU cache.
  func prefetch(_ revisions: [Revision]) {
    for revision in revisions { prefetchSlot(of: revision) }
    for revision in revisions { prefetchRecord(at: revision) }
  }

  /// Prefetches the records after `position`, so that they load while the current one is copied.
  /// Call it before reading each record of a list.
  func prefetch(behind position: Int, of revisions: UnsafeBufferPointer<Revision>) {
    if position == 0 {
      for revision in revisions.prefix(Self.slotsAhead) { prefetchSlot(of: revision) }
      for revision in revisions.prefix(Self.recordsAhead) { prefetchRecord(at: revision) }
    }
    let (slot, record) = (position + Self.slotsAhead, position + Self.recordsAhead)
    if slot < revisions.count { prefetchSlot(of: revisions[slot]) }
    if record < revisions.count { prefetchRecord(at: revisions[record]) }
  }

  private func prefetchSlot(of revision: Revision) {
    if let slots { prefetchMemory(at: slots + Self.index(of: revision)) }
  }

  /// Prefetches the beginning of a cached record. The hardware prefetcher loads the rest.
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
