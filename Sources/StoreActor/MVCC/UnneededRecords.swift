import ApusBase

/// The records that a compaction will remove. They are added in key order and taken in revision
/// order.
///
/// LMDB stores records by revision, so removing them in that order frees whole pages. They are
/// sorted one block at a time, so that no step takes long.
struct UnneededRecords: Sendable {
  private static let revisionsPerBlock: Int64 = 4_096

  private var blocks: [Int64: [Mark]] = [:]
  /// The blocks not taken from yet, last first; nil while records are added.
  private var order: [Int64]?
  /// The remaining records of the current block, in reverse order.
  private var current: [Mark] = []

  mutating func add(_ record: DroppedRecord) {
    precondition(order == nil, "nothing is added once records are taken")
    blocks[record.revision.main / Self.revisionsPerBlock, default: []].append(
      Mark(record.revision, isTombstone: record.isTombstone))
  }

  /// - Returns: nil also if the first record lies after `last`.
  mutating func popFirst(through last: Revision = Revision(main: .max)) -> DroppedRecord? {
    while current.isEmpty {
      if order == nil { order = blocks.keys.sorted(by: >) }
      guard let next = order?.popLast() else { return nil }
      current = (blocks.removeValue(forKey: next) ?? []).sorted { $0.revision > $1.revision }
    }
    guard let first = current.last, first.revision <= last else { return nil }
    current.removeLast()
    return DroppedRecord(revision: first.revision, isTombstone: first.isTombstone)
  }

  var isEmpty: Bool { current.isEmpty && order?.isEmpty ?? blocks.isEmpty }
}
