import ApusBase
import EtcdAPI

/// Selects and sorts the rows of a range that is filtered or not in key order.
///
/// Rows are offered in key order, and then taken in response order. Only rows that may end up in
/// the response are kept, each as its sort key and revision, so the request's limit bounds the
/// memory. Each step is logarithmic in the number of kept rows. Ties stay in key order, in either
/// direction.
///
/// The order NONE ascends. etcd then applies the limit before it sorts (`rangeLimit` in
/// txn/range.go), and so returns the wrong rows.
struct RowSorter: Sendable {
  struct Row: Sendable {
    let revision: Revision
    /// The row as the response has it; empty if it must be read from its record.
    var encoded: Bytes = []
  }

  /// It holds no references, because each comparison would retain and release them.
  private struct Item: BitwiseCopyable, Sendable {
    /// What rows are sorted by, if it is a number.
    let number: Int64
    /// The row's position in key order.
    let position: Int
    /// Its index in `rows` and `values`.
    let slot: Int
  }

  /// A separate type, because a closure that captured the sorter would retain its heap and cause a
  /// copy-on-write at each change.
  private struct Ranking: Sendable {
    let isByValue: Bool
    let descends: Bool
    /// What rows are sorted by, if they are sorted by value.
    var values: [Bytes] = []

    func follows(_ left: Item, _ right: Item) -> Bool {
      let order: Int
      if isByValue {
        order = values[left.slot].compare(values[right.slot])
      } else {
        order = left.number < right.number ? -1 : left.number > right.number ? 1 : 0
      }
      if order == 0 { return left.position > right.position }
      return descends ? order < 0 : order > 0
    }
  }

  private static let bytesPerRow = MemoryLayout<Item>.stride + MemoryLayout<Row>.stride

  let target: Etcdserverpb_RangeRequest.SortTarget
  private let filter: Filter
  private var ranking: Ranking
  private let limit: Int
  private var matches = 0
  private var offeredValueBytes = 0
  private var encodedBytes = 0
  /// The best rows so far. The top of the heap is the row that comes last in the response.
  private var heap = BinaryHeap<Item>()
  private var rows: [Row] = []
  /// The slots of the response's rows, in reverse order. Filled after all rows were offered.
  private var order: [Int] = []

  init(_ request: RangeOperation) {
    target = request.sortTarget
    filter = Filter(request)
    ranking = Ranking(isByValue: target == .value, descends: request.sortOrder == .descend)
    limit = request.limit > 0 ? Int(request.limit) : .max
  }

  var keptCount: Int { heap.count + order.count }
  /// An estimate of its memory.
  var byteCount: Int {
    keptCount * (Self.bytesPerRow + offeredValueBytes / (matches + 1)) + encodedBytes
  }

  /// Whether more rows match than the limit allows. Final once all rows were offered.
  var more: Bool { matches > limit }

  /// Whether more than the mod revision of a row is needed to place it.
  var needsRecord: Bool {
    target == .value || target == .create || target == .version || filter.needsCreated
  }

  /// Considers a row.
  ///
  /// - Parameter value: what it is sorted by, if that is the value.
  /// - Parameter encoded: the row, if it is known without its record. It is not asked for when the
  ///   row replaces another, because most of those are replaced in turn.
  /// - Returns: the bytes kept of it.
  mutating func offer(
    _ revision: Revision, created: Int64, version: Int64, value: UnsafeRawBufferPointer?,
    encoded: () -> Bytes? = { nil }
  ) -> Int {
    guard filter.passes(created: created, mod: revision.main) else { return 0 }
    matches += 1
    offeredValueBytes += value?.count ?? 0
    let position = matches
    let number: Int64
    switch target {
    case .version: number = version
    case .create: number = created
    case .mod: number = revision.main
    case .key, .UNRECOGNIZED: number = ranking.descends ? Int64(position) : 0
    case .value: number = 0
    }
    let isFull = heap.count >= limit
    let replaced = isFull ? heap.first : nil
    if let replaced, !precedes(number, value, replaced) { return 0 }
    let item = Item(number: number, position: position, slot: replaced?.slot ?? rows.count)
    if isFull {
      encodedBytes -= exchange(&rows[item.slot], with: Row(revision: revision)).encoded.count
      if let value { ranking.values[item.slot] = Bytes(value) }
      heap.replaceFirst(item, by: ranking.follows)
    } else {
      rows.append(Row(revision: revision, encoded: encoded() ?? []))
      encodedBytes += rows[item.slot].encoded.count
      if let value { ranking.values.append(Bytes(value)) }
      heap.insert(item, by: ranking.follows)
    }
    return (value?.count ?? 0) + rows[item.slot].encoded.count + Self.bytesPerRow
  }

  /// Puts up to `count` of the rows into order; true once all are.
  mutating func arrange(_ count: Int) -> Bool {
    for _ in 0..<min(count, heap.count) {
      let slot = heap.removeFirst(by: ranking.follows).slot
      if ranking.isByValue { ranking.values[slot] = [] }
      order.append(slot)
    }
    return heap.isEmpty
  }

  mutating func next() -> Row? {
    guard let slot = order.popLast() else { return nil }
    let encoded = exchange(&rows[slot].encoded, with: [])
    encodedBytes -= encoded.count
    return Row(revision: rows[slot].revision, encoded: encoded)
  }

  // MARK: - Order

  /// Whether a row that comes later in key order than `other` stands before it in the answer.
  private func precedes(
    _ number: Int64, _ value: UnsafeRawBufferPointer?, _ other: Item
  ) -> Bool {
    if let value {
      let order = ranking.values[other.slot].withUnsafeBytes { value.compare($0) }
      return ranking.descends ? order > 0 : order < 0
    }
    return ranking.descends ? number > other.number : number < other.number
  }
}

extension RowSorter {
  /// The bounds of revisions that a request asks for; 0 is none.
  struct Filter: Sendable {
    private let minMod: Int64
    private let maxMod: Int64
    private let minCreated: Int64
    private let maxCreated: Int64

    init(_ request: RangeOperation) {
      minMod = request.minModRevision
      maxMod = request.maxModRevision
      minCreated = request.minCreateRevision
      maxCreated = request.maxCreateRevision
    }

    var needsCreated: Bool { minCreated != 0 || maxCreated != 0 }
    var isEmpty: Bool { minMod == 0 && maxMod == 0 && !needsCreated }

    func passes(created: Int64, mod: Int64) -> Bool {
      Self.within(mod, minMod, maxMod) && Self.within(created, minCreated, maxCreated)
    }

    private static func within(_ value: Int64, _ low: Int64, _ high: Int64) -> Bool {
      (low == 0 || value >= low) && (high == 0 || value <= high)
    }
  }
}
