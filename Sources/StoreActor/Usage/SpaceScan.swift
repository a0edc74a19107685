import ApusBase
import ApusUsage

/// Adds up the sizes in the key index by the next level of prefixes, a slice at a time.
///
/// Counting on demand costs a write nothing, and works at any depth.
struct SpaceScan {
  private let prefixCount: Int
  /// The intervals that are left, last one first.
  private var remaining: [KeyBounds]
  private var rows: LargestRows
  /// The keys of one row are neighbours, so only one row is incomplete at a time.
  private var current = UsageRow(name: [], isPrefix: false)
  private var total = UsageFigures()
  private var largest: (key: Bytes, bytes: Int) = ([], -1)

  init(prefix: Bytes, limit: Int, readable: KeyIntervals) {
    prefixCount = prefix.count
    remaining = readable.parts(of: KeyRange(prefix: prefix)).reversed()
    rows = LargestRows(limit: limit)
  }

  /// - Returns: the report, once all keys have been visited.
  mutating func advance(in kv: borrowing KeyValueMachine<some RecordStore>, visits: Int)
    -> UsageReport?
  {
    if var bounds = remaining.popLast() {
      if case .paused(let next) = scan(bounds, of: kv.index, visits: visits) {
        bounds.start = next
        remaining.append(bounds)
      }
      guard remaining.isEmpty else { return nil }
    }
    finishRow()
    var report = UsageReport(.space)
    (report.rows, report.total) = (rows.sorted, total)
    if !largest.key.isEmpty, let bytes = kv.valueBytes(of: largest.key) {
      report.largestValue = UsageReport.Value(key: largest.key, bytes: bytes)
    }
    return report
  }

  private mutating func scan(_ bounds: KeyBounds, of index: KeyIndex, visits: Int)
    -> KeyIndex.ScanEnd
  {
    index.scanEntries(bounds, visits: visits) { key, entry in
      if !current.isPrefix || !key.hasPrefix(current.name) {
        finishRow()
        let level = key.nextLevel(after: prefixCount)
        current.isPrefix = level != nil
        current.name.append(
          contentsOf: UnsafeRawBufferPointer(rebasing: key[..<(level ?? key.count)]))
      }
      let bytes = Int(entry.recordBytes)
      current.figures.historyBytes += index.olderBytes(of: entry) + (entry.isLive ? 0 : bytes)
      guard entry.isLive else { return }
      current.figures.keys += 1
      current.figures.liveBytes += bytes
      if bytes - key.count > largest.bytes { largest = (Bytes(key), bytes - key.count) }
    }
  }

  private mutating func finishRow() {
    guard !current.name.isEmpty else { return }
    total += current.figures
    rows.add(current)
    current.name.removeAll(keepingCapacity: true)
    current.figures = UsageFigures()
  }
}

extension KeyIntervals {
  /// The parts of `range` that are in the set, in order.
  func parts(of range: KeyRange) -> [KeyBounds] {
    intervals.map { interval in
      var bounds = KeyBounds(.from(interval.start))
      bounds.end = interval.end
      return bounds.clamped(to: KeyBounds(range))
    }.filter { !$0.isEmpty }
  }
}
