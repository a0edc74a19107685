import ApusBase

/// The times at which streams, calls or connections need a visit, so that a tick passes the others by.
///
/// Times are rounded down. A visitor therefore checks the time itself, and schedules the next visit.
struct Agenda {
  private static let slotNanoseconds: UInt64 = 100_000_000

  private var ids: [UInt64: Set<UInt64>] = [:]
  private var slots: [UInt64: UInt64] = [:]
  /// All earlier slots are empty.
  private var firstSlot: UInt64 = 0

  /// Has no effect if an earlier visit is scheduled.
  mutating func schedule(_ id: UInt64, at time: Instant) {
    guard time != .never else { return }
    let slot = max(firstSlot, time.nanoseconds / Self.slotNanoseconds)
    guard slot < slots[id] ?? .max else { return }
    remove(id)
    slots[id] = slot
    ids[slot, default: []].insert(id)
  }

  mutating func remove(_ id: UInt64) {
    guard let slot = slots.removeAndShrink(id) else { return }
    ids[slot]?.remove(id)
    if ids[slot]?.isEmpty == true { ids.removeAndShrink(slot) }
  }

  /// Removes the IDs that are due, and returns them in ascending order.
  mutating func takeDue(now: Instant) -> [UInt64] {
    let passed = firstSlot...max(firstSlot, now.nanoseconds / Self.slotNanoseconds)
    firstSlot = passed.upperBound
    guard !ids.isEmpty else { return [] }
    // After a long pause, far more slots have passed than are in use.
    let candidates = passed.count < ids.count ? Array(passed) : ids.keys.filter(passed.contains)
    let due = candidates.flatMap { ids.removeAndShrink($0) ?? [] }
    for id in due { slots.removeAndShrink(id) }
    return due.sorted()
  }
}
