import ApusBase

/// Records that a compaction found to be unneeded: added in the order of their keys, taken in that of their
/// revisions.
///
/// Records lie in the file by revision, so what is removed together was written together and its pages
/// become free whole. Sorted block by block, so that no step takes long.
struct UnneededRecords: Sendable {
  private static let revisionsPerBlock: Int64 = 4_096

  private var blocks: [Int64: [Mark]] = [:]
  /// The blocks not taken from yet, last first; nil while records are added.
  private var order: [Int64]?
  /// Of the block under way, last first.
  private var current: [Mark] = []

  mutating func add(_ record: DroppedRecord) {
    precondition(order == nil, "nothing is added once records are taken")
    blocks[record.revision.main / Self.revisionsPerBlock, default: []].append(
      Mark(record.revision, isTombstone: record.isTombstone))
  }

  mutating func popFirst() -> DroppedRecord? {
    while current.isEmpty {
      if order == nil { order = blocks.keys.sorted(by: >) }
      guard let next = order?.popLast() else { return nil }
      current = (blocks.removeValue(forKey: next) ?? []).sorted { $0.revision > $1.revision }
    }
    return current.popLast().map {
      DroppedRecord(revision: $0.revision, isTombstone: $0.isTombstone)
    }
  }

  var isEmpty: Bool { current.isEmpty && order?.isEmpty ?? blocks.isEmpty }
}
