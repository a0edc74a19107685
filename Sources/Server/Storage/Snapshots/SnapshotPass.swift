import ApusBase

/// One way through what a view shows, with overrides, that becomes the pages of a snapshot file: all ten
/// buckets of etcd. In steps, so that nobody has to wait for the whole of it.
struct SnapshotPass {
  private let view: ReadView
  private let overrides: SnapshotOverrides
  private let part: RecordPart
  private(set) var writer: BoltWriter
  private var bucket = BackendBucket.allCases.first
  private var merger: SnapshotOverrides.Merger?
  /// Where the last step stopped in `bucket`.
  private var start: Bytes = []
  /// Entries of `bucket` that the view has shown so far.
  private var found = 0
  /// Known once the last bucket is done.
  private(set) var layout: BoltLayout?

  init(_ view: ReadView, _ overrides: SnapshotOverrides, _ writer: BoltWriter) {
    self.view = view
    self.overrides = overrides
    self.writer = writer
    part = writer.keepsPages ? .whole : .length
  }

  mutating func takePages() -> Bytes { writer.takePages() }

  /// Writes all pages but the metas, and shows them to `written`. The last ones are not synced.
  mutating func writePages(
    to file: borrowing File, at start: Int, written: (Bytes) -> Void = { _ in }
  ) throws(BackendError) -> BoltLayout {
    var (offset, slices) = (start, SlicedSync())
    while true {
      try advance(maxBytes: SlicedSync.sliceBytesMin)
      let pages = takePages()
      try onDisk(file.write(pages, at: offset))
      try slices.wrote(pages.count) { () throws(BackendError) in try onDisk(file.syncData()) }
      written(pages)
      offset += pages.count
      if let layout { return layout }
    }
  }

  /// Goes on over about `maxBytes` of entries.
  mutating func advance(maxBytes: Int) throws(BackendError) {
    var budget = maxBytes
    while let bucket, budget > 0 {
      budget = try advance(bucket, budget)
      guard budget > 0 else { return }
      self.bucket = BackendBucket(rawValue: bucket.rawValue + 1)
    }
    if bucket == nil, layout == nil { layout = writer.finish() }
  }

  /// Returns the budget left; positive means that the bucket is complete.
  private mutating func advance(
    _ bucket: BackendBucket, _ maxBytes: Int
  ) throws(BackendError) -> Int {
    let lastWritten = bucket == .key ? self.writer.lastGrowingKey : nil
    if merger == nil {
      writer.beginBucket(bucket.nameBytes)
      start = lastWritten.map { $0 + [0] } ?? []
    }
    var merger = merger ?? overrides.merger(bucket, from: start)
    var writer = writer
    // The writer is in one place at a time: its buffers are not copied.
    self.writer = BoltWriter()
    defer { self.writer = writer }
    var budget = maxBytes
    if merger.keepsSource {
      var last: Bytes?
      try view.scan(bucket, from: start, reading: part) { (key, value) throws(BackendError) in
        try merger.pass(key, value) { writer.put($0, $1) }
        found += 1
        budget -= key.count + value.count + 16
        if budget <= 0 { last = Bytes(key) }
        return budget > 0
      }
      if let last {
        // The first key behind the last one.
        start = last + [0]
        self.merger = merger
        return budget
      }
      if lastWritten == nil { try view.requireComplete(bucket, found: found) }
    }
    try merger.finish { writer.put($0, $1) }
    writer.endBucket()
    self.merger = nil
    found = 0
    return budget
  }
}
