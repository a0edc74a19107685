import ApusBase

/// The member's memory across restarts: entries, hard state and snapshot marks in etcd's format.
///
/// Appends collect in memory; one `flush` writes all of them with one system call and makes them
/// durable with one more. Used by one thread at a time, which blocks for the disk in `flush`.
/// After an error every call throws that error again: the owner ends the process, and the next start
/// writes anew what the disk may have lost. But for want of room: then the same call may be made again.
public final class WriteAheadLog {
  public struct Options: Sendable {
    /// A segment is complete once this much of it is written (etcd's 64 MB, not MiB).
    public var segmentBytes = 64_000_000
    /// Prepared room behind `segmentBytes`, so that the batch that crosses it extends no file.
    public var slackBytes = 1 << 20
    /// How far ahead of small batches zeros are written; see ``SegmentRoom``.
    public var zeroedAheadBytes = 4 << 20
    /// At most this much is written without a sync. Damage wider than this cannot be a torn tail.
    public var unsyncedBytesMax = 16 << 20
    /// Of the tail that a start writes again, between two syncs: whoever else uses the disk waits for no more.
    public var proofSliceBytes = 4 << 20
    /// A write with fewer bytes in long entries is not worth the store's keeping a segment.
    public var sharedBytesMin = 16 << 10
    /// So many writes in a row without anything to share end a shared segment.
    public var unsharedWritesMax = 1_000

    public init() {}

    var fileBytes: Int { segmentBytes + slackBytes }
  }

  struct Segment {
    let name: WALSegmentName
    /// Made once: every write and sync names it, in case it fails.
    let path: String
    /// Open and locked until the segment is released; nil afterwards.
    var file: Int32?

    init(_ name: WALSegmentName, in directory: String, file: Int32) {
      self.name = name
      path = directory + "/" + name.name
      self.file = file
    }
  }

  /// A file without content on its way to become the next segment.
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
  /// What is prepared of the tail.
  var room = SegmentRoom()
  /// The file system can reserve room that reads as zeros, as far as is known.
  var reservesRoom = true
  /// Mean size of a write, of the last eight or so.
  private var meanWriteBytes = 0
  var hardState: HardState
  /// The run that each new segment names; see ``WALRunMark``.
  var run: RunID?
  /// Index of the last entry or snapshot record: the next segment's name.
  var lastIndex: LogIndex

  var buffer: WALFrameBuffer
  /// Bytes of `buffer` that are in the log already, of a flush that then found no room.
  private(set) var written = 0
  var direct = DirectTail.untried
  /// Is told where long entries lie.
  public var places: EntryPlaces?
  var pendingPlaces: [EntryPlaces.Place] = []
  var pendingLongBytes = 0
  /// The store may read the tail.
  var isTailShared = false
  var unsharedWrites = 0
  var unsyncedBytes = 0
  /// How far the log was synced, as far as its owner file does not say so yet.
  var unwrittenMark: SyncedMark?
  private var failure: WALError?
  /// The error under way is that of a write that may be made again.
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
    isTailShared = storage.files.hasOtherName(tail.path)
  }

  deinit { closeFiles() }

  /// Bytes that wait for `flush`.
  public var pendingBytes: Int { buffer.count - written }

  /// Queues entries, then the hard state if it is given and not empty. No input or output.
  /// - Parameter entries: contiguous; they replace what the log holds at their indexes and behind.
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

  /// Queues the mark of a snapshot that is durable elsewhere already; to be flushed with `sync`
  /// before entries and hard state of the same round.
  public func append(snapshot: SnapshotMetadata) {
    buffer.append(.snapshot, WALSnapshotRecord(snapshot).encoded())
    lastIndex = max(lastIndex, snapshot.index)
  }

  /// Writes what was appended, and everything unsynced becomes durable if `sync` is set.
  ///
  /// Begins a new segment when the tail is full; that takes three syncs, and the time of
  /// preparing it if `prepareRoom` has not finished before.
  /// - Parameter marks: false leaves the mark of the sync to a later call of `writeMark`, so that
  ///   those who wait for the sync need not wait for it.
  /// - Throws: `WALError.io`; nothing appended since the last good flush may count as durable. What finds
  ///   no room (`isRefusalForSpace`) stays appended, and another flush goes on where this one stopped.
  public func flush(sync: Bool, marks: Bool = true) throws(WALError) {
    try guarded { () throws(WALError) in
      try writePending(syncFollows: sync)
      if sync { try syncTail() }
      sharePlaces()
      if marks { try writeDueMark() }
      if position >= options.segmentBytes || wantsNewSegment { try cut() }
    }
  }

  /// Writes what was appended, for a `flush` with `sync` that follows at once.
  /// - Returns: whether it went past the page cache, so that this has waited for the disk to take it.
  public func writeForSync() throws(WALError) -> Bool {
    try guarded { () throws(WALError) in try writePending(syncFollows: true) }
  }

  /// Notes in the owner file how far the log was synced, if that is not done yet.
  public func writeMark() throws(WALError) {
    try guarded { () throws(WALError) in try writeDueMark() }
  }

  func writeDueMark() throws(WALError) {
    guard let mark = unwrittenMark else { return }
    unwrittenMark = nil
    do throws(WALError) { try owner.write(mark) } catch {
      // An older mark says less, and nothing wrong.
      if !error.isRefusalForSpace { throw error }
    }
  }

  /// Flushes, and gives the files back. The log is of no use afterwards.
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
    try storage.sync(tail.file, tail.path)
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

  /// - Returns: whether all went past the page cache.
  @discardableResult
  func writePending(syncFollows: Bool = false) throws(WALError) -> Bool {
    if buffer.count > written {
      meanWriteBytes += (buffer.count - written - meanWriteBytes) / 8
    }
    do throws(WALError) {
      if syncFollows, written == 0, try writePendingDirectly() { return true }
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

  /// Whether writes are so small that the time of a sync matters more than the bytes: those up to a few
  /// blocks are done a third sooner where zeros were written before, larger ones not at all.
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
