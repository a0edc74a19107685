import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

enum ReaderJob: Sendable {
  /// Fetches, verifies and encodes rows, until they reach `bytesMax`. `buffered` has copies of the
  /// records that are not in the files yet.
  case fetch(ArraySlice<Revision>, buffered: [Revision: Bytes], bytesMax: Int)
  /// Brings these records into the page cache. They need not exist any more.
  case load([Revision])
  /// Brings a part of the history into the page cache.
  case loadHistory(from: Revision, records: Int, bytes: Int, reading: RecordPart = .whole)
}

/// A view of the store's files that passes between the STORE thread and one reader.
///
/// Unchecked: only the side that has received the last message uses it.
struct LentView: @unchecked Sendable {
  let records: DiskRecords
}

/// A reader has finished its batch, and returns its view.
public struct ReaderReport: Sendable {
  let reader: Int
  /// One for each job; nil if a value is damaged.
  let rows: [EncodedRows?]
  let pageFaults: Int
}

/// The actor that reads records for the store. It has a thread of its own, which page faults block.
actor RecordReader: InboxActor {
  struct Batch: Sendable {
    let view: LentView
    let jobs: [ReaderJob]
    let isCold: Bool
  }

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox = Inbox<Batch>(name: "reader")
  private let number: Int
  private let store: Inbox<StoreInput>
  private let pageFaults: @Sendable () -> Int

  init(number: Int, _ settings: ReaderSettings, store: Inbox<StoreInput>) {
    executor = settings.executors[number]
    pageFaults = settings.pageFaults
    self.number = number
    self.store = store
  }

  func handle(_ batch: Batch) {
    let (records, faults) = (batch.view.records, pageFaults())
    for case .fetch(let revisions, _, let bytesMax) in batch.jobs where batch.isCold {
      records.buffers.readAhead(revisions, bytesMax: bytesMax)
    }
    let rows = batch.jobs.map { run($0, records) }
    store.send(
      .fetched(ReaderReport(reader: number, rows: rows, pageFaults: pageFaults() - faults)))
  }

  /// A load ignores errors, because the store meets them itself when it reads the same records.
  private func run(_ job: ReaderJob, _ records: DiskRecords) -> EncodedRows? {
    switch job {
    case .fetch(let revisions, let buffered, let bytesMax):
      let damagedReads = records.damagedReads
      let rows = fetch(revisions, buffered, bytesMax: bytesMax, from: records)
      return records.damagedReads == damagedReads ? rows : nil
    case .load(let revisions):
      records.buffers.readAhead(revisions[...], bytesMax: Limits.readerBatchBytes)
      for revision in revisions { try? records.buffers.withParts(at: revision) { _ in } }
    case .loadHistory(let first, var count, var bytes, let part):
      try? records.buffers.scan(from: first, reading: part) { _, _, record in
        (count, bytes) = (count - 1, bytes - record.count)
        return count >= 0 && bytes + record.count > 0
      }
    }
    return EncodedRows()
  }

  private func fetch(
    _ revisions: ArraySlice<Revision>, _ buffered: [Revision: Bytes], bytesMax: Int,
    from records: DiskRecords
  ) -> EncodedRows {
    var rows = EncodedRows()
    let firstBuffered = buffered.keys.min() ?? Revision(main: .max)
    while rows.count < revisions.count, rows.byteCount < bytesMax {
      let rest = revisions.dropFirst(rows.count)
      if let record = buffered[rest[rest.startIndex]] {
        rows.append(record)
        continue
      }
      _ = records.withParts(at: rest.prefix { $0 < firstBuffered }) {
        rows.append($0, following: revisions.count - rows.count - 1)
        return rows.byteCount < bytesMax
      }
    }
    return rows
  }
}
