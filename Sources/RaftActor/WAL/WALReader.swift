public import ApusBase

/// Reads a log without changing, locking or repairing it: for dumps, tests, and opening.
public struct WALReader {
  public let directory: String
  private let storage: WALStorage
  private let unsyncedBytesMax: Int
  private let asEtcd: Bool

  /// - Parameter asEtcd: whether to ignore the snapshot records that only Apus's store has reached.
  public init(
    directory: String, asEtcd: Bool = false, fileSystem: any WALFileSystem = PosixFileSystem(),
    unsyncedBytesMax: Int = WriteAheadLog.Options().unsyncedBytesMax
  ) {
    self.directory = directory
    self.asEtcd = asEtcd
    storage = WALStorage(files: fileSystem)
    self.unsyncedBytesMax = unsyncedBytesMax
  }

  /// All segments, oldest first.
  public func segments() throws(WALError) -> [WALSegmentName] {
    try storage.list(directory).compactMap { WALSegmentName($0) }.sorted()
  }

  /// Calls `body` for every readable record of one segment, in order.
  /// - Returns: where reading stopped, and why.
  public func forEachRecord(
    in segment: WALSegmentName, _ body: (WALRecord) throws(WALError) -> Void
  ) throws(WALError) -> (offset: Int, step: WALRecordStep) {
    try storage.withContent(of: path(segment)) { (bytes) throws(WALError) in
      var scanner = WALRecordScanner(bytes, crc: nil)
      let step = try scan(&scanner, body)
      return (scanner.offset, step)
    }
  }

  /// Everything from the newest snapshot record at or below the commit index.
  ///
  /// The parameters are those of ``WriteAheadLog/open(directory:options:from:isCopy:fileSystem:)``.
  public func recover(
    from latest: LogIndex = .max, isCopy: Bool = false
  ) throws(WALError) -> WALRecovered {
    let mark = isCopy ? nil : try WALOwnerFile.readMark(directory: directory, storage: storage)
    return try recover(mark: mark, from: latest).recovered
  }

  /// - Parameter latest: the highest snapshot index at which reading may begin.
  func recover(
    mark: SyncedMark?, from latest: LogIndex = .max
  ) throws(WALError) -> (recovered: WALRecovered, tail: WALTail, start: WALSegmentName) {
    let names = try contiguous(try segments())
    guard let last = names.last else { throw .notFound(directory: directory) }
    let survey = try survey(names, mark: mark, from: latest)
    guard let start = names.lastIndex(where: { $0.firstIndex <= survey.snapshot.index }) else {
      throw .segmentMissing(
        directory: directory,
        reason: "no segment reaches back to snapshot index \(survey.snapshot.index)")
    }
    var collector = EntryCollector(after: survey.snapshot)
    var crc: UInt32?
    for name in names[start...] {
      crc = try collect(
        name, crc: crc, limit: name == last ? survey.tail.offset : .max, into: &collector)
    }
    let commit = survey.hardState.commit
    guard commit <= collector.lastIndex else {
      throw .corrupt(
        file: path(last), offset: survey.tail.offset,
        reason: "commit index \(commit) lies behind the last entry \(collector.lastIndex)")
    }
    var recovered = WALRecovered(
      metadata: survey.metadata, hardState: survey.hardState, snapshot: survey.snapshot,
      entries: collector.entries, runs: collector.runs)
    if let reason = survey.tail.tornReason {
      recovered.tornTail = WALTornTail(
        file: path(last), offset: survey.tail.offset,
        bytes: survey.tail.dirtyEnd - survey.tail.offset, reason: reason)
    }
    return (recovered, survey.tail, names[start])
  }

  func path(_ segment: WALSegmentName) -> String { directory + "/" + segment.name }

  /// The longest run of sequence numbers without a hole up to the last segment.
  private func contiguous(_ names: [WALSegmentName]) throws(WALError) -> ArraySlice<WALSegmentName>
  {
    var start = names.count
    while start > 0,
      start == names.count || names[start - 1].sequence &+ 1 == names[start].sequence
    {
      start -= 1
    }
    return names[start...]
  }

  private func scan(
    _ scanner: inout WALRecordScanner, _ body: (WALRecord) throws(WALError) -> Void
  ) throws(WALError) -> WALRecordStep {
    while true {
      let step = scanner.next()
      guard case .record(let record) = step else { return step }
      try body(record)
    }
  }

  private func decode<Value: WireMessage>(
    _ record: WALRecord, in segment: WALSegmentName
  ) throws(WALError) -> Value {
    do throws(WireError) { return try Value(decoding: record.data) } catch {
      throw .corrupt(file: path(segment), offset: record.offset, reason: "\(error)")
    }
  }
}

// Finds where recovery begins. It searches backwards from the newest segment, so that old segments
// are not read.
extension WALReader {
  private struct Survey {
    var metadata: WALMetadata
    var hardState: HardState
    var snapshot: SnapshotMetadata
    var tail: WALTail
  }

  private func survey(
    _ names: ArraySlice<WALSegmentName>, mark: SyncedMark?, from latest: LogIndex
  ) throws(WALError) -> Survey {
    var metadata: WALMetadata?
    var hardState: HardState?
    var snapshots: [SnapshotMetadata] = []
    var tail: WALTail?
    for name in names.reversed() {
      let found = try storage.withSparseContent(of: path(name)) {
        (bytes, holeStart) throws(WALError) in
        var found = SegmentSummary()
        var scanner = WALRecordScanner(bytes, crc: nil)
        let step = try scan(&scanner) { (record) throws(WALError) in
          try summarise(record, name, into: &found)
        }
        if tail == nil {
          tail = try WALTail.judge(
            step, in: bytes, holeStart: holeStart, offset: scanner.offset, crc: scanner.crc,
            segment: name,
            directory: directory, mark: mark, unsyncedBytesMax: unsyncedBytesMax)
        } else {
          try requireComplete(step, name, bytes, scanner.offset)
        }
        return found
      }
      guard let owner = found.metadata, owner == metadata ?? owner else {
        throw .corrupt(
          file: path(name), offset: 0,
          reason: found.metadata == nil ? "no metadata record" : "conflicting metadata")
      }
      metadata = owner
      hardState = hardState ?? found.hardState
      snapshots += found.snapshots
      let limit = min(hardState?.commit ?? 0, latest)
      let newest = snapshots.filter { $0.index <= limit }.max { $0.index < $1.index }
      if let newest, let tail, hardState != nil || name == names.first {
        return Survey(
          metadata: owner, hardState: hardState ?? HardState(), snapshot: newest, tail: tail)
      }
    }
    throw .snapshotMissing(directory: directory, commit: min(hardState?.commit ?? 0, latest))
  }

  private struct SegmentSummary {
    var metadata: WALMetadata?
    var hardState: HardState?
    var snapshots: [SnapshotMetadata] = []
  }

  private func summarise(
    _ record: WALRecord, _ name: WALSegmentName, into summary: inout SegmentSummary
  ) throws(WALError) {
    switch record.kind {
    case .metadata:
      let metadata: WALMetadata = try decode(record, in: name)
      if let earlier = summary.metadata, earlier != metadata {
        throw .corrupt(file: path(name), offset: record.offset, reason: "conflicting metadata")
      }
      summary.metadata = metadata
    case .state:
      // No checksum covers the type, and an entry's differs from a hard state's in one bit. An entry
      // gives itself away by its data, or else reads as a vote in term 0.
      let state: HardState = try decode(record, in: name)
      let hasData = (try? Entry(decoding: record.data))?.data.isEmpty == false
      guard !hasData, state.term != 0 || state.vote == 0 else {
        throw .corrupt(
          file: path(name), offset: record.offset, reason: "an entry has the type of a hard state")
      }
      summary.hardState = state
      if !asEtcd, let snapshot = WALPrivateSnapshot.snapshot(in: record.data) {
        summary.snapshots.append(snapshot)
      }
    case .snapshot:
      summary.snapshots.append((try decode(record, in: name) as WALSnapshotRecord).metadata)
    case .entry, .crc: break
    }
  }

  /// Only the last segment may end in anything but zeros.
  private func requireComplete(
    _ step: WALRecordStep, _ name: WALSegmentName, _ bytes: UnsafeRawBufferPointer, _ offset: Int
  ) throws(WALError) {
    let reason: String
    switch step {
    case .record: return
    case .end:
      if WALTail.endOfContent(bytes) <= offset { return }
      reason = "bytes behind a zero length"
    case .invalid(let text, _), .beyondFile(let text): reason = text
    }
    throw .corrupt(file: path(name), offset: offset, reason: reason)
  }
}

// Collects the entries. A later record replaces the entry at its index and all following entries.
extension WALReader {
  private struct EntryCollector {
    let start: LogIndex
    /// The term of the entry at `start` according to the records read so far, or nil if there was
    /// none.
    private var startTerm: Term?
    var entries: [Entry] = []
    var runs: Set<RunID> = []

    var lastIndex: LogIndex { start + LogIndex(entries.count) }

    init(after snapshot: SnapshotMetadata) { start = snapshot.index }

    /// If the snapshot's term differs from that of the entry at its index, the snapshot came from a
    /// leader and invalidates the collected entries. They may be a former leader's entries that no
    /// other member has.
    mutating func add(_ snapshot: SnapshotMetadata) {
      guard snapshot.index == start else { return }
      if let startTerm, startTerm != snapshot.term { entries.removeAll() }
      startTerm = snapshot.term
    }

    /// False if the entry leaves a hole.
    mutating func add(_ entry: Entry) -> Bool {
      guard entry.index > start else {
        entries.removeAll()
        startTerm = entry.index == start ? entry.term : nil
        return true
      }
      let place = entry.index - start - 1
      guard place <= LogIndex(entries.count) else { return false }
      entries.removeLast(entries.count - Int(place))
      entries.append(entry)
      return true
    }
  }

  private func collect(
    _ name: WALSegmentName, crc: UInt32?, limit: Int, into collector: inout EntryCollector
  ) throws(WALError) -> UInt32 {
    try storage.withContent(of: path(name), upTo: limit) { (bytes) throws(WALError) in
      var scanner = WALRecordScanner(bytes, crc: crc)
      let step = try scan(&scanner) { (record) throws(WALError) in
        try add(record, name, to: &collector)
      }
      try requireComplete(step, name, bytes, scanner.offset)
      return scanner.crc
    }
  }

  private func add(
    _ record: WALRecord, _ name: WALSegmentName, to collector: inout EntryCollector
  ) throws(WALError) {
    switch record.kind {
    case .snapshot: collector.add((try decode(record, in: name) as WALSnapshotRecord).metadata)
    case .state: if let run = WALRunMark.run(in: record.data) { collector.runs.insert(run) }
    case .entry:
      let entry: Entry = try decode(record, in: name)
      guard collector.add(entry) else {
        throw .corrupt(
          file: path(name), offset: record.offset,
          reason: "entry \(entry.index) leaves a hole behind \(collector.lastIndex)")
      }
    case .metadata, .crc: break
    }
  }
}

extension WALReader {
  /// The newest consecutive entries that a snapshot record covers, of about `bytesMax` of memory.
  /// There are none if the snapshot came from a leader or a restore.
  public func entries(through base: SnapshotMetadata, bytesMax: Int) throws(WALError) -> [Entry] {
    var (run, bytes) = (ArraySlice<Entry>(), 0)
    func size(_ entry: Entry) -> Int { entry.data.count + MemoryLayout<Entry>.stride }
    func append(_ entry: Entry) {
      // This removes the entries that were overwritten, or all of them before a gap.
      while let last = run.last, last.index + 1 != entry.index { bytes -= size(run.removeLast()) }
      run.append(entry)
      bytes += size(entry)
      while let first = run.first, bytes - size(first) > bytesMax {
        bytes -= size(run.removeFirst())
      }
    }
    for name in try contiguous(segments()).filter({ $0.firstIndex <= base.index }).suffix(2) {
      _ = try forEachRecord(in: name) { (record) throws(WALError) in
        var summary = SegmentSummary()
        try summarise(record, name, into: &summary)
        if record.kind == .entry {
          let entry: Entry = try decode(record, in: name)
          if entry.index <= base.index { append(entry) }
        } else if let snapshot = summary.snapshots.last,
          run.contains(where: { $0.index == snapshot.index && $0.term != snapshot.term })
        {
          // A leader's snapshot has replaced entries that were never committed.
          (run, bytes) = ([], 0)
        }
      }
    }
    return run.last?.index == base.index && run.last?.term == base.term ? Array(run) : []
  }

  /// Reads the entries after a store's last one, up to the first damage or gap: for a WAL that
  /// ``recover(from:isCopy:)`` refuses.
  public func readablePrefix(after index: LogIndex, term: Term) throws(WALError) -> WALRecovered {
    let names = try segments()
    let base = SnapshotMetadata(index: index, term: term)
    var collector = EntryCollector(after: base)
    var summary = SegmentSummary()
    // Any error ends the reading, so that nothing after the damage is used.
    let stop = WALError.notFound(directory: directory)
    func take(_ record: WALRecord, _ name: WALSegmentName) throws(WALError) {
      try summarise(record, name, into: &summary)
      if record.kind == .snapshot, let snapshot = summary.snapshots.last, snapshot.index > index {
        // A snapshot from a leader voids the uncommitted entries before it.
        let held = collector.entries.dropFirst(Int(clamping: snapshot.index - index - 1)).first
        guard held?.term == snapshot.term else { throw stop }
      }
      try add(record, name, to: &collector)
    }
    var crc: UInt32?
    for name in names[(names.lastIndex { $0.firstIndex <= index } ?? 0)...] {
      let end = try? storage.withContent(of: path(name)) { (bytes) throws(WALError) in
        var scanner = WALRecordScanner(bytes, crc: crc)
        let step = try scan(&scanner) { (record) throws(WALError) in try take(record, name) }
        try requireComplete(step, name, bytes, scanner.offset)
        return scanner.crc
      }
      guard let end else { break }
      crc = end
    }
    guard let metadata = summary.metadata else { throw stop }
    return WALRecovered(
      metadata: metadata, hardState: summary.hardState ?? HardState(), snapshot: base,
      entries: collector.entries, runs: collector.runs)
  }
}
