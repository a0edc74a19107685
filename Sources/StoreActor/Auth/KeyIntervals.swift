import ApusBase

/// A set of keys made of intervals: sorted, merged where they overlap or touch.
///
/// Merging makes every question one binary search in each layer. Only a union has several layers.
public struct KeyIntervals: Equatable, Sendable {
  /// `start <= key < end`; nil = no upper bound.
  struct Interval: Equatable, Sendable {
    var start: Bytes
    var end: Bytes?
  }

  /// A union shares the storage of sets with more intervals, so that a large role is not copied for
  /// each of its users.
  private static let copiedIntervalsMax = 16

  private var layers: [[Interval]] = []

  var intervals: [Interval] { layers.count == 1 ? layers[0] : Self.merged(layers.joined()) }

  public init() {}

  /// Empty ranges hold no key and are left out.
  public init(_ ranges: [KeyRange]) {
    layers = [Self.merged(ranges.compactMap(Self.interval))].filter { !$0.isEmpty }
  }

  init(unionOf sets: [KeyIntervals]) {
    let all = sets.flatMap(\.layers)
    let small = all.filter { $0.count <= Self.copiedIntervalsMax }
    layers = all.filter { $0.count > Self.copiedIntervalsMax }
    layers += small.count > 1 ? [Self.merged(small.joined())] : small
  }

  private static func interval(_ range: KeyRange) -> Interval? {
    switch range {
    case .single(let key): Interval(start: key, end: key + [0])
    case .from(let start): Interval(start: start, end: nil)
    case .span(let start, let end):
      start.precedes(end) ? Interval(start: start, end: end) : nil
    }
  }

  private static func merged(_ intervals: some Sequence<Interval>) -> [Interval] {
    intervals.sorted { $0.start.precedes($1.start) }.reduce(into: []) { merged, next in
      guard let last = merged.last, reaches(last.end, next.start) else {
        return merged.append(next)
      }
      if !reaches(last.end, next.end) { merged[merged.count - 1].end = next.end }
    }
  }

  /// Whether an interval that ends at `end` goes as far as `other`.
  private static func reaches(_ end: Bytes?, _ other: Bytes?) -> Bool {
    guard let end else { return true }
    guard let other else { return false }
    return !end.precedes(other)
  }

  /// Whether every key of `range` is in the set. An empty range is judged by its start, as in etcd.
  public func covers(_ range: KeyRange) -> Bool {
    var key = range.start
    while let interval = interval(at: key) {
      guard let reached = interval.end else { return true }
      switch range {
      case .single: return true
      case .span(_, let end) where !reached.precedes(end): return true
      // Another layer may go on from there.
      case .span, .from: key = reached
      }
    }
    return false
  }

  /// Whether any key of `range` is in the set.
  func overlaps(_ range: KeyRange) -> Bool {
    guard let wanted = Self.interval(range) else { return false }
    return layers.contains { layer in
      let ended = layer.indices.partitionPoint { Self.reaches(wanted.start, layer[$0].end) }
      return ended < layer.count && !Self.reaches(layer[ended].start, wanted.end)
    }
  }

  /// The first of `keys` that is not in the set. It looks at one key per interval, however many
  /// keys there are.
  func firstUncovered(of keys: SortedKeys) -> Bytes? {
    var next = keys.first
    while let key = next, let interval = interval(at: key) {
      next = interval.end.flatMap(keys.first(from:))
    }
    return next
  }

  /// An interval that holds `key`.
  private func interval(at key: Bytes) -> Interval? {
    for layer in layers {
      let begun = layer.indices.partitionPoint { !key.precedes(layer[$0].start) }
      if begun > 0, !Self.reaches(key, layer[begun - 1].end) { return layer[begun - 1] }
    }
    return nil
  }
}
