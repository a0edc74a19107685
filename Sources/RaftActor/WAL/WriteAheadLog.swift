import ApusBase

/// The write-ahead log (WAL): Raft entries, hard state and snapshot records, in etcd's format.
///
/// Appends are buffered in memory. `flush` writes them all with one system call and syncs them with
/// another. One thread at a time may use the WAL, and `flush` blocks that thread.
///
/// After an error, every call throws the same error. The owner must then exit, and the next start
/// rewrites the data that the disk may have lost. The exception is a write to a full disk, which
/// may be retried.
public final class WriteAheadLog {
  public struct Options: Sendable {
    /// A segment is complete once this much of it is written (etcd's 64 MB, not MiB).
    public var segmentBytes = 64_000_000
    /// Space preallocated beyond `segmentBytes`, so that the batch that crosses that limit does not
    /// extend the file.
    public var slackBytes = 1 << 20
    /// How far ahead of small batches zeros are written; see ``SegmentRoom``.
    public var zeroedAheadBytes = 4 << 20
    /// At most this much of new records is written without a sync. Wider damage cannot be a torn tail.
    public var unsyncedBytesMax = 16 << 20
    /// When the tail is rewritten at startup, it is synced after every so many bytes, which bounds
    /// the delay for other users of the disk. The slices are longer where syncs are slow.
    public var proofSliceBytes = 4 << 20
    /// A write must have this many bytes in large entries to be worth a hard link from the store.
    public var sharedBytesMin = 16 << 10
    /// After this many consecutive writes that share nothing with the store, a shared segment is
    /// sealed.
    public var unsharedWritesMax = 1_000

    public init() {}

    var fileBytes: Int { segmentBytes + slackBytes }
  }

  struct Segment {
    let name: WALSegmentName
    /// Stored, because every write and sync passes it along for error messages.
    let path: String
    /// Open and locked until the segment is released; nil afterwards.
    var file: Int32?

    init(_ name: WALSegmentName, in directory: String, file: Int32) {
      self.name = name
      path = directory + "/" + name.name
      self.file = file
    }
  }

  /// The file that is being preallocated as the next segment.
  struct NextSegment {
    let path: String
    let file: Int32
    var room = SegmentRoom()
  }

  public let directory: String
  public let metadata: WALMetadata
  /// End of what is written in the tail segment.
  public internal(set) var position: Int
  public internal(set) var segmentCount = 0

  let storage: WALStorage
  let options: Options
  let owner: WALOwnerFile
  /// Oldest first; the last one is the tail.
  var segments: [Segment] { didSet { segmentCount = segments.count } }
  var next: NextSegment?
  /// Why the next segment could not be prepared, while the disk stays nearly full.
  var nextRefusal: WALError?
  /// The preallocated space of the tail.
  var room = SegmentRoom()
  /// Whether the file system supports preallocation. True until an attempt shows otherwise.
  var reservesRoom = true
  /// A moving average of the size of about the last eight writes.
  private var meanWriteBytes = 0
  var hardState: HardState
  /// The run that each new segment names; see ``WALRunMark``.
  var run: RunID?
  /// Index of the last entry or snapshot record: the next segment's name.
  var lastIndex: LogIndex
  /// Set while etcd must be able to start on this WAL. It needs the entries after this one.
  var etcdIndex: LogIndex?
  /// The newest records of this run; see ``WALPrivateSnapshot``.
  private(set) var lastSnapshotIndex: LogIndex = 0
  var lastPrivateSnapshot: SnapshotMetadata?

  var buffer: WALFrameBuffer
  /// The bytes of `buffer` that a flush had already written when the disk became full.
  private(set) var written = 0
  var direct = DirectTail.untried
  /// Receives the locations of large entries.
  public var places: EntryPlaces?
  var pendingPlaces: [EntryPlaces.Place] = []
  var pendingLongBytes = 0
  /// The store may read the tail.
  var isTailShared = false
  var unsharedWrites = 0
  var unsyncedBytes = 0
  /// How long the last sync of the tail took.
  private(set) var syncTime = Duration.zero
  /// The synced position, if it has not been written to the owner file yet.
  var unwrittenMark: SyncedMark?
  private var failure: WALError?
  /// The error being thrown comes from a write to a full disk, which may be retried.
  private var lacksRoom = false
  private var isClosed = false

  init(
    directory: String, metadata: WALMetadata, storage: WALStorage, options: Options,
    owner: WALOwnerFile, segments: [Segment], position: Int, crc: UInt32,
    hardState: HardState, lastIndex: LogIndex
  ) {
    self.directory = directory
    self.metadata = metadata
    self.storage = storage
    self.options = options
    self.owner = owner
    self.segments = segments
    self.position = position
    self.hardState = hardState
    self.lastIndex = lastIndex
    buffer = WALFrameBuffer(crc: crc)
    segmentCount = segments.count
  }

  deinit { closeFiles() }

  /// Bytes that wait for `flush`.
  public var pendingBytes: Int { buffer.count - written }

  /// Buffers entries, and then the hard state unless it is nil or empty. Does no I/O.
  /// - Parameter entries: consecutive entries. They replace all entries from their first index on.
  public func append(hardState: HardState?, entries: [Entry]) {
    for entry in entries {
      let offset = buffer.append(entry)
      if entry.data.count >= EntryPlaces.longBytes, places != nil {
        notePlace(of: entry, at: offset)
      }
    }
    if let last = entries.last { lastIndex = last.index }
    if let hardState, hardState != HardState() {
      buffer.append(.state, hardState.encoded())
      self.hardState = hardState
    }
  }

  /// Buffers the record of a snapshot that is already durable. It must be flushed with `sync`, and
  /// precede the entries and hard state of the same batch.
  public func append(snapshot: SnapshotMetadata) {
    buffer.append(.snapshot, WALSnapshotRecord(snapshot).encoded())
    lastIndex = max(lastIndex, snapshot.index)
    lastSnapshotIndex = snapshot.index
  }

  /// Writes the buffered records. With `sync`, also makes all earlier writes durable.
  ///
  /// Starts a new segment when the tail is full. That takes three syncs, plus any preallocation
  /// that `prepareRoom` has not finished.
  /// - Parameter marks: false defers the synced mark to a later `writeMark`, so that
  ///   acknowledgements do not wait for it.
  /// - Throws: `WALError.io`. Nothing appended since the last successful flush may then count as
  ///   durable. If the disk is full (`isRefusalForSpace`), the records stay buffered and the next
  ///   flush resumes where this one stopped.
  public func flush(sync: Bool, marks: Bool = true) throws(WALError) {
    try guarded { () throws(WALError) in
      try writePending(prefersDirect: sync)
      if sync { try syncTail() }
      sharePlaces()
      if marks { try writeDueMark() }
      if position >= options.segmentBytes || wantsNewSegment { try cut() }
    }
  }

  /// Writes the buffered records, past the page cache if they are few. A `flush` must follow.
  /// - Returns: whether the write used `O_DIRECT`, and so has already waited for the disk.
  public func writeToDisk() throws(WALError) -> Bool {
    try guarded { () throws(WALError) in try writePending(prefersDirect: true) }
  }

  /// Notes in the owner file how far the log was synced, if that is not done yet.
  public func writeMark() throws(WALError) {
    try guarded { () throws(WALError) in try writeDueMark() }
  }

  func writeDueMark() throws(WALError) {
    guard let mark = unwrittenMark else { return }
    unwrittenMark = nil
    do throws(WALError) { try owner.write(mark) } catch {
      // On a full disk the older mark stays, which is still a valid lower bound.
      if !error.isRefusalForSpace { throw error }
    }
  }

  /// Flushes and closes the files. The WAL cannot be used afterwards.
  public func close() throws(WALError) {
    try guarded { () throws(WALError) in
      try writePending()
      try syncTail()
      try writeDueMark()
      try owner.sync()
    }
    closeFiles()
  }

  /// Runs `body` unless the log has failed; remembers its error.
  func guarded<Value>(
    _ body: () throws(WALError) -> Value
  ) throws(WALError) -> Value {
    if let failure { throw failure }
    precondition(!isClosed, "the log is closed")
    do throws(WALError) { return try body() } catch {
      if !lacksRoom { failure = error }
      lacksRoom = false
      throw error
    }
  }

  var tail: (file: Int32, path: String, name: WALSegmentName) {
    guard let last = segments.last, let file = last.file else {
      preconditionFailure("the tail segment is always open")
    }
    return (file, last.path, last.name)
  }

  func syncTail() throws(WALError) {
    let tail = tail
    syncTime = try storage.timedSync(tail.file, tail.path)
    unsyncedBytes = 0
    unwrittenMark = SyncedMark(sequence: tail.name.sequence, offset: position)
  }

  /// Writes the records that open a segment to a zeroed file and makes them durable.
  /// - Returns: the count of bytes.
  func writeSegmentStart(to file: Int32, _ path: String) throws(WALError) -> Int {
    buffer.startFile()
    buffer.appendSegmentStart()
    buffer.append(.metadata, metadata.encoded())
    if let run {
      append(run: run)
    } else if hardState != HardState() {
      buffer.append(.state, hardState.encoded())
    }
    let count = buffer.count
    try storage.writeAll(file, path, buffer.bytes, at: 0)
    buffer.didWrite()
    try storage.sync(file, path)
    return count
  }

  /// - Returns: whether everything was written with `O_DIRECT`.
  @discardableResult
  func writePending(prefersDirect: Bool = false) throws(WALError) -> Bool {
    if buffer.count > written {
      meanWriteBytes += (buffer.count - written - meanWriteBytes) / 8
    }
    do throws(WALError) {
      if prefersDirect, written == 0, try writePendingDirectly() { return true }
      while written < buffer.count {
        let count = min(buffer.count - written, options.unsyncedBytesMax - unsyncedBytes)
        let part = UnsafeRawBufferPointer(rebasing: buffer.bytes[written..<written + count])
        let tail = tail
        try storage.writeAll(tail.file, tail.path, part, at: position)
        position += count
        unsyncedBytes += count
        written += count
        if unsyncedBytes >= options.unsyncedBytesMax { try syncTail() }
      }
    } catch {
      lacksRoom = error.isRefusalForSpace
      throw error
    }
    written = 0
    buffer.didWrite()
    return false
  }

  /// Whether recent writes are so small that sync latency matters more than bandwidth. Writes of a
  /// few blocks finish a third sooner in space that was zeroed beforehand. Larger ones gain
  /// nothing.
  var writesLittle: Bool { meanWriteBytes <= Self.littleBytes }

  private static let littleBytes = 32 << 10

  private func closeFiles() {
    if isClosed { return }
    isClosed = true
    for segment in segments { if let file = segment.file { storage.files.close(file) } }
    closeDirectTail()
    if let next { storage.files.close(next.file) }
    storage.files.close(owner.file)
  }
}
