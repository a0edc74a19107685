public import ApusBase

/// Encodes a bbolt file in one pass: leaf pages as they fill, branch pages above them.
///
/// Whoever calls takes the pages away, in the order in which they stand in the file, and puts the two
/// metas in front of them, which are known at the end. Memory is bounded by a page per tree level and
/// what is not taken away, however large the file. Buckets, and keys within a bucket, come in ascending
/// byte order (precondition).
public struct BoltWriter: Sendable {
  private var pages: PageRun
  private var root = TreeBuilder()
  private var bucket = TreeBuilder()
  private var bucketName: Bytes?
  /// The bucket that each version of the file continues, with its unfinished right edge.
  private var growing: (name: Bytes, tree: TreeBuilder)?
  private(set) var lastGrowingKey: Bytes?

  /// - Parameter keepsPages: false only counts them, which tells the layout beforehand.
  public init(keepsPages: Bool = true) { pages = PageRun(keeps: keepsPages) }

  /// A writer that goes on after ``finish()`` with the next version of the same file. Of the named
  /// bucket it then takes only the new keys, and of the others it writes only the changed pages.
  init(growing name: Bytes) {
    self.init()
    growing = (name, TreeBuilder())
  }

  var keepsPages: Bool { pages.keeps }

  /// Bytes of finished pages that nobody has taken.
  public var pendingBytes: Int { pages.bytes.count }

  /// Finished pages, each once.
  public mutating func takePages() -> Bytes {
    let taken = pages.bytes
    pages.bytes = []
    pages.bytes.reserveCapacity(taken.count + 2 * BoltFormat.pageBytes)
    return taken
  }

  public mutating func beginBucket(_ name: Bytes) {
    precondition(bucketName == nil, "buckets are written one after another")
    bucketName = name
    guard let growing else { return }
    pages.reuses = name != growing.name
    if name == growing.name { bucket = growing.tree }
  }

  public mutating func put(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
    assert(bucketName != nil, "no bucket was begun")
    bucket.add(key, value, flags: 0, &pages)
  }

  public mutating func endBucket() {
    guard let name = bucketName else { preconditionFailure("no bucket was begun") }
    if name == growing?.name {
      lastGrowingKey = bucket.lastKey ?? lastGrowingKey
      // The next version writes the unfinished leaf again.
      if bucket.hasLongLeaf { bucket.flushLeaf(&pages) }
      growing = (name, bucket)
      pages.reuses = true
    }
    var value: Bytes = []
    if let inline = bucket.inlinePage() {
      value.appendLittleEndian(UInt64(0))
      value.appendLittleEndian(UInt64(0))
      value.append(contentsOf: inline)
    } else {
      value.appendLittleEndian(bucket.finish(&pages))
      value.appendLittleEndian(UInt64(0))
    }
    bucket = TreeBuilder()
    bucketName = nil
    name.withBuffer { name in
      value.withBuffer { value in root.add(name, value, flags: BoltFormat.bucketElement, &pages) }
    }
  }

  /// Completes the last pages.
  public mutating func finish() -> BoltLayout {
    precondition(bucketName == nil, "a bucket is still open")
    let rootPage = root.finish(&pages)
    root = TreeBuilder()
    pages.endVersion()
    return BoltLayout(rootPage: rootPage, pageCount: pages.next)
  }
}

/// Where things are in a bbolt file: what its metas say.
public struct BoltLayout: Equatable, Sendable {
  /// The number of the newer meta page's commit. The other page describes the same contents.
  public static let transaction: UInt64 = 3

  let rootPage: UInt64
  let pageCount: UInt64

  public var byteCount: Int { Int(pageCount) * BoltFormat.pageBytes }

  /// The two pages at the file's beginning.
  public var metas: Bytes { meta(id: 0) + meta(id: 1) }

  /// bbolt writes meta `txid % 2`; equal contents but for the txid leave two valid metas.
  ///
  /// - Parameter checksum: see ``BoltFormat/checksumTag``.
  func meta(id: Int, checksum: UInt32? = nil) -> Bytes {
    let id = UInt64(id)
    var page: Bytes = []
    page.appendLittleEndian(id)
    page.appendLittleEndian(BoltFormat.PageFlag.meta)
    page.appendLittleEndian(UInt16(0))
    page.appendLittleEndian(UInt32(0))
    let start = page.count
    page.appendLittleEndian(BoltFormat.magic)
    page.appendLittleEndian(BoltFormat.version)
    page.appendLittleEndian(UInt32(BoltFormat.pageBytes))
    page.appendLittleEndian(UInt32(0))
    page.appendLittleEndian(rootPage)
    page.appendLittleEndian(UInt64(0))
    page.appendLittleEndian(BoltFormat.noFreelist)
    page.appendLittleEndian(pageCount)
    page.appendLittleEndian(Self.transaction - 1 + id)
    let hash = page.withBuffer {
      BoltFormat.fnv1a64(UnsafeRawBufferPointer(rebasing: $0[start...]))
    }
    page.appendLittleEndian(hash)
    if let checksum {
      page.appendLittleEndian(BoltFormat.checksumTag)
      page.appendLittleEndian(checksum)
    }
    page.append(contentsOf: repeatElement(0, count: BoltFormat.pageBytes - page.count))
    return page
  }
}

/// Pages in order of their ids, behind the two metas.
private struct PageRun {
  let keeps: Bool
  var bytes: Bytes = []
  private(set) var next: UInt64 = 2
  /// Whether a node that the previous version has too keeps its page.
  var reuses = false
  /// The pages of such nodes, by the SHA-256 of their content.
  private var previous: [Bytes: UInt64] = [:]
  private var current: [Bytes: UInt64] = [:]

  init(keeps: Bool) { self.keeps = keeps }

  mutating func endVersion() { (previous, current) = (current, [:]) }

  mutating func append(_ node: borrowing NodeBuilder) -> UInt64 {
    guard reuses else { return write(node) }
    var content: Bytes = []
    node.encode(id: 0, overflow: 0, into: &content)
    let hash = content.withBuffer { SHA256Stream.hash($0) }
    // A page may have only one parent.
    let id = if let id = previous.removeValue(forKey: hash) { id } else { write(node) }
    current[hash] = id
    return id
  }

  private mutating func write(_ node: borrowing NodeBuilder) -> UInt64 {
    let id = next
    let pages = node.pageCount
    next += UInt64(pages)
    guard keeps else { return id }
    node.encode(id: id, overflow: UInt32(pages - 1), into: &bytes)
    let padding = pages * BoltFormat.pageBytes - node.byteCount
    bytes.append(contentsOf: repeatElement(0, count: padding))
    return id
  }
}

/// The entries of one page under construction.
private struct NodeBuilder {
  private struct Element {
    let keyOffset: Int
    let keyCount: UInt32
    let valueCount: UInt32
    /// Leaf: the element's flags. Branch: the child's page id.
    let extra: UInt64
  }

  private let isBranch: Bool
  private var elements: [Element] = []
  private var payload: Bytes = []

  init(isBranch: Bool) { self.isBranch = isBranch }

  var count: Int { elements.count }

  var byteCount: Int {
    BoltFormat.pageHeaderBytes + elements.count * BoltFormat.elementBytes + payload.count
  }

  var pageCount: Int { (byteCount + BoltFormat.pageBytes - 1) / BoltFormat.pageBytes }

  /// A leaf takes further pages until it wastes at most an eighth. With one page for each leaf,
  /// values of 2 to 4 KiB would take up to twice their length.
  func isFullLeaf(before bytes: Int) -> Bool {
    let capacity = pageCount * BoltFormat.pageBytes
    return capacity - byteCount < min(BoltFormat.elementBytes + bytes, capacity / 8)
  }

  func fits(_ bytes: Int) -> Bool {
    byteCount + BoltFormat.elementBytes + bytes <= BoltFormat.pageBytes
  }

  mutating func add(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, extra: UInt64
  ) {
    elements.append(
      Element(
        keyOffset: payload.count, keyCount: UInt32(key.count), valueCount: UInt32(value.count),
        extra: extra))
    payload.append(contentsOf: key)
    payload.append(contentsOf: value)
  }

  mutating func removeAll() {
    elements.removeAll(keepingCapacity: true)
    payload.removeAll(keepingCapacity: true)
  }

  /// Takes the last entry off a branch page.
  mutating func removeLast() -> (key: Bytes, child: UInt64) {
    let element = elements.removeLast()
    let key = Bytes(payload[element.keyOffset...])
    payload.removeLast(key.count)
    return (key, element.extra)
  }

  var firstKey: Bytes { Bytes(payload.prefix(Int(elements[0].keyCount))) }
  var lastKey: Bytes? {
    elements.last.map { Bytes(payload[$0.keyOffset...].prefix(Int($0.keyCount))) }
  }
  var onlyChild: UInt64 { elements[0].extra }

  func isAscending(_ key: UnsafeRawBufferPointer) -> Bool {
    guard let last = elements.last else { return true }
    return payload.withBuffer {
      let end = last.keyOffset + Int(last.keyCount)
      return UnsafeRawBufferPointer(rebasing: $0[last.keyOffset..<end]).compare(key) < 0
    }
  }

  func encode(id: UInt64, overflow: UInt32, into out: inout Bytes) {
    out.appendLittleEndian(id)
    out.appendLittleEndian(isBranch ? BoltFormat.PageFlag.branch : BoltFormat.PageFlag.leaf)
    out.appendLittleEndian(UInt16(elements.count))
    out.appendLittleEndian(overflow)
    for (index, element) in elements.enumerated() {
      let position =
        (elements.count - index) * BoltFormat.elementBytes + element.keyOffset
      if isBranch {
        out.appendLittleEndian(UInt32(position))
        out.appendLittleEndian(element.keyCount)
        out.appendLittleEndian(element.extra)
      } else {
        out.appendLittleEndian(UInt32(element.extra))
        out.appendLittleEndian(UInt32(position))
        out.appendLittleEndian(element.keyCount)
        out.appendLittleEndian(element.valueCount)
      }
    }
    out.append(contentsOf: payload)
  }
}

/// Builds one B+tree bottom-up.
private struct TreeBuilder {
  private var leaf = NodeBuilder(isBranch: false)
  private var branches: [NodeBuilder] = []

  /// Larger single-page buckets get a page of their own, as in bbolt.
  private static let inlineBytesMax = BoltFormat.pageBytes / 4
  /// Where pages are reused, about one key in so many always begins a leaf. A key that is added or
  /// removed then shifts only the keys up to the next such one.
  private static let anchorSpacing: UInt32 = 512

  var lastKey: Bytes? { leaf.lastKey }
  var hasLongLeaf: Bool { leaf.pageCount > 1 }

  mutating func add(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, flags: UInt32,
    _ pages: inout PageRun
  ) {
    precondition(leaf.isAscending(key), "keys ascend within a bucket")
    let isAnchor = pages.reuses && CRC32C.extend(0, key) % Self.anchorSpacing == 0
    if leaf.count > 0, isAnchor || leaf.isFullLeaf(before: key.count + value.count) {
      flushLeaf(&pages)
    }
    leaf.add(key, value, extra: UInt64(flags))
  }

  mutating func flushLeaf(_ pages: inout PageRun) {
    let page = pages.append(leaf)
    addChild(leaf.firstKey, page, level: 0, &pages)
    leaf.removeAll()
  }

  private mutating func addChild(
    _ key: Bytes, _ page: UInt64, level: Int, _ pages: inout PageRun
  ) {
    if level == branches.count { branches.append(NodeBuilder(isBranch: true)) }
    if branches[level].count > 1, !branches[level].fits(key.count) {
      // The last entry moves on, so that no branch page is left with a single child.
      let carried = branches[level].count > 2 ? branches[level].removeLast() : nil
      let full = pages.append(branches[level])
      addChild(branches[level].firstKey, full, level: level + 1, &pages)
      branches[level].removeAll()
      if let carried { addEntry(carried.key, carried.child, level) }
    }
    addEntry(key, page, level)
  }

  private mutating func addEntry(_ key: Bytes, _ page: UInt64, _ level: Int) {
    key.withBuffer {
      branches[level].add($0, UnsafeRawBufferPointer(start: nil, count: 0), extra: page)
    }
  }

  /// The page to store inside the bucket's value, if the bucket is small enough for that.
  func inlinePage() -> Bytes? {
    guard branches.isEmpty, leaf.byteCount <= Self.inlineBytesMax else { return nil }
    var page: Bytes = []
    leaf.encode(id: 0, overflow: 0, into: &page)
    return page
  }

  /// Writes what is left and returns the root's page id.
  mutating func finish(_ pages: inout PageRun) -> UInt64 {
    if branches.isEmpty { return pages.append(leaf) }
    if leaf.count > 0 { flushLeaf(&pages) }
    var level = 0
    while true {
      let isTop = level == branches.count - 1
      if isTop, branches[level].count == 1 { return branches[level].onlyChild }
      let page = pages.append(branches[level])
      if isTop { return page }
      addChild(branches[level].firstKey, page, level: level + 1, &pages)
      level += 1
    }
  }
}
