import ApusBase
import ApusStorage
import EtcdAPI

/// A range read that is under way: pinned to one revision, resumable between applies.
public struct RangeCursor: Sendable {
  /// The revision read at, whatever is written meanwhile.
  public let revision: Int64
  /// The store's revision when the read began, for the response header.
  public let headerRevision: Int64
  /// Rows read and not taken yet.
  public private(set) var rows = EncodedRows()
  /// The encoded size of all rows so far, including those that were taken or only measured.
  private(set) var rowBytes = 0
  /// Visible keys in the range. Final once ``isDone``; known earlier for a read of the current state.
  public private(set) var count: Int64 = 0

  let range: KeyRange
  let keysOnly: Bool
  private let limit: Int
  private let countsOnly: Bool
  /// The number of keys that a read in key order has selected for the response.
  private var rowsFound = 0
  private var rowsRead = 0
  private(set) var countIsKnown = false
  /// What is left to scan; nil when that is done.
  var rest: KeyBounds?
  /// The revisions of the rows that the scan has found, but whose records are not read yet.
  var unread: ArraySlice<Revision> = []
  /// An estimate of the size of all rows that the scan has found.
  var foundBytes = 0
  /// If more records than this are unread, the owner has them fetched, and calls ``add(fetched:)``.
  var inlineRowsMax = Int.max
  /// Collects the rows if the response is filtered or not in key order.
  var sorter: RowSorter?

  init(_ request: RangeOperation, revision: Int64, headerRevision: Int64) {
    self.revision = revision
    self.headerRevision = headerRevision
    range = KeyRange(request)
    keysOnly = request.keysOnly
    limit = request.countOnly ? 0 : request.limit > 0 ? Int(request.limit) : .max
    countsOnly = request.countOnly
    rest = KeyBounds(range)
    if !Self.isPlain(request) { sorter = RowSorter(request) }
  }

  public var isDone: Bool { rest == nil && unread.isEmpty && sorter == nil }

  /// Further rows were cut off by the limit. Final once ``isDone``.
  public private(set) var more = false

  /// The whole answer, if no rows were taken.
  public var result: RangeResult {
    var result = RangeResult(revision: headerRevision)
    result.rows = rows
    result.count = count
    result.more = more
    return result
  }

  /// Removes and returns the rows read so far, for a response that is sent in parts.
  public mutating func takeRows() -> EncodedRows {
    defer { rows = EncodedRows() }
    return rows
  }

  /// Returns a copy without rows, for measuring the rest of the range with
  /// ``KeyValueMachine/measure(_:visits:records:)``.
  func measuring() -> RangeCursor {
    assert(sorter == nil, "only key order is measured")
    var copy = self
    copy.rows = EncodedRows()
    return copy
  }

  // MARK: - Reading

  /// How many more rows the limit allows, for a read in key order.
  var rowsWanted: Int { limit - rowsFound }
  /// Whether the limit is reached, so that at most counting is left.
  var isPageFull: Bool { rowsRead >= limit }
  var hasFoundAll: Bool { sorter == nil && rowsFound >= limit }
  var hasAll: Bool { countIsKnown && hasFoundAll }

  /// The count is final from the start, so that reading may stop at the limit.
  mutating func knowCount(_ count: Int) {
    self.count = Int64(count)
    countIsKnown = true
    if hasAll { endScan() }
  }

  /// Counts a visible key during a read in key order.
  ///
  /// - Returns: whether the key is within the limit, and so belongs in the response.
  mutating func countKey() -> Bool {
    addToCount()
    guard rowsFound < limit else { return false }
    rowsFound += 1
    return true
  }

  @inline(__always)
  mutating func add(_ row: RecordParts) {
    addLength(row.byteCount)
    rows.append(row, following: countIsKnown ? min(Int(count), limit) - rowsRead : 0)
  }

  var awaitsReader: Bool { unread.count > inlineRowsMax }

  /// - Parameter fetched: the rows of the first unread records.
  mutating func add(fetched: EncodedRows) {
    unread.removeFirst(fetched.count)
    rowsRead += fetched.count
    rowBytes += fetched.byteCount
    rows.append(contentsOf: fetched)
  }

  /// Counts a row without keeping it.
  @inline(__always)
  mutating func addLength(_ byteCount: Int) {
    rowsRead += 1
    rowBytes += FieldSize.content(byteCount)
  }

  mutating func addToCount(_ keys: Int = 1) {
    if !countIsKnown { count += Int64(keys) }
  }

  mutating func endScan() {
    rest = nil
    if sorter == nil { more = !countsOnly && count > Int64(rowsFound) }
  }

  mutating func endSorting() {
    more = sorter?.more ?? false
    sorter = nil
  }

  // MARK: - Requests

  /// The answer is in key order and unfiltered.
  public static func isPlain(_ request: RangeOperation) -> Bool {
    if request.countOnly { return true }
    return request.sortTarget == .key && request.sortOrder != .descend && !hasFilter(request)
  }

  public static func hasFilter(_ request: RangeOperation) -> Bool {
    !RowSorter.Filter(request).isEmpty
  }
}
