import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

/// The store's side of its ``RecordReader``s.
///
/// The store resolves keys to revisions, and renews a reader's view before it handles another input.
/// The view keeps those records readable, so compaction, defragmentation and snapshots never wait for
/// a reader. In return, a read can be resolved only while a reader is free.
final class ReaderPool {
  typealias Completion = (EncodedRows?) -> Void

  private struct Reader {
    let actor: RecordReader
    var view: LentView?
    /// Of its current batch; empty while it is free.
    var completions: [Completion] = []
    var usedAt = Instant.zero
  }

  private let store: StoreState
  private var readers: [Reader]
  private var batch: (jobs: [ReaderJob], completions: [Completion], bytes: Int) = ([], [], 0)
  private var pageFaults: Int?
  /// Every read looks at it, in one access.
  @exclusivity(unchecked) private var files: ColdFileDetector

  init(_ store: StoreState, inbox: Inbox<StoreInput>) {
    let settings = store.settings.readers
    self.store = store
    readers = settings.executors.indices.map {
      Reader(actor: RecordReader(number: $0, settings, store: inbox))
    }
    files = ColdFileDetector(awaitsReadAhead: settings.awaitsReadAhead)
    for reader in readers { reader.actor.start() }
  }

  /// See ``RangeCursor/inlineRowsMax``. During an installation, a renewed view may show the snapshot.
  var inlineRowsMax: Int {
    if store.isInstalling { return .max }
    return isCold ? 0 : store.settings.readers.hasSpareCores ? Limits.inlineRowsMax : .max
  }

  /// Whether a read that may need a reader has to wait for one.
  var areBusy: Bool {
    inlineRowsMax != .max && (batch.bytes >= Limits.readerBatchBytes || freeReader == nil)
  }

  private var freeReader: Int? { readers.firstIndex { $0.completions.isEmpty } }

  // MARK: - Jobs

  /// Has about `bytesMax` of a range's unread records fetched.
  func fetch(for cursor: RangeCursor, bytesMax: Int, then completion: @escaping Completion) {
    precondition(freeReader != nil, "the records could be gone before a reader is free")
    let buffers = store.buffers
    var (revisions, buffered, bytes) = (cursor.unread, [Revision: Bytes](), 0)
    for position in revisions.indices where buffers.isBuffered(revisions[position]) {
      guard bytes < bytesMax else {
        revisions = revisions[..<position]
        break
      }
      let record = store.machine.kv.store.record(at: revisions[position])
      buffered[revisions[position]] = record
      bytes += record.count
    }
    batch.jobs.append(.fetch(revisions, buffered: buffered, bytesMax: bytesMax))
    batch.completions.append(completion)
    batch.bytes += min(cursor.foundBytes, bytesMax)
  }

  /// Whether the history from this revision on should be loaded before the store reads it.
  func isCold(from revision: Revision) -> Bool { isCold && !store.buffers.isBuffered(revision) }

  /// Unlike a fetch, a load can wait for a free reader.
  func load(_ job: ReaderJob, then completion: @escaping () -> Void) {
    guard !readers.isEmpty else { return completion() }
    batch.jobs.append(job)
    batch.completions.append { _ in completion() }
  }

  /// Must be called after each input that may have added jobs.
  func dispatch() {
    guard !batch.jobs.isEmpty, let number = freeReader else { return }
    let view = renewedView(of: number)
    (readers[number].completions, readers[number].usedAt) = (batch.completions, store.clock())
    readers[number].actor.inbox.send(.init(view: view, jobs: batch.jobs, isCold: isCold))
    batch = ([], [], 0)
  }

  func finished(_ report: ReaderReport) {
    files.readerFetched(
      rows: report.rows.reduce(0) { $0 + ($1?.count ?? 0) }, faults: report.pageFaults,
      now: store.clock)
    let completions = exchange(&readers[report.reader].completions, with: [])
    for (completion, rows) in zip(completions, report.rows) { completion(rows) }
  }

  // MARK: - Views

  /// An old view keeps pages and files from being freed.
  func renewIdleViews() {
    for (number, reader) in readers.enumerated() where reader.completions.isEmpty {
      if store.clock() - reader.usedAt > Limits.readerIdleTime {
        readers[number].view = nil
      } else if reader.view != nil {
        _ = renewedView(of: number)
      }
    }
  }

  private func renewedView(of number: Int) -> LentView {
    do throws(BackendError) {
      if let view = readers[number].view {
        try view.records.buffers.renew()
        return view
      }
      let buffers = try BufferedRecordStore(backend: store.backend)
      let view = LentView(
        records: DiskRecords(buffers: buffers, failed: store.machine.kv.store.failed))
      readers[number].view = view
      return view
    } catch {
      store.stop(after: error)
    }
  }

  // MARK: - Cold files

  /// Whether a read would probably wait for the disk.
  var isCold: Bool { files.isCold }

  /// The store calls this between its slices.
  func checkPageFaults() {
    guard !readers.isEmpty else { return }
    let count = store.settings.readers.pageFaults()
    files.check(
      storeFaults: count - (exchange(&pageFaults, with: count) ?? count), now: store.clock)
  }

  func filesReadAhead() { files = ColdFileDetector() }
}
