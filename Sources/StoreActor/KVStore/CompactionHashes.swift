import ApusBase
import ApusScheduling
import ApusStorage

/// The hashes of the most recent compactions, each computed before any record was removed.
///
/// `HashKV` returns them, as in etcd, so its result for a revision is the same before, during and
/// after a compaction at that revision.
final class CompactionHashes {
  /// As many as etcd remembers.
  private static let kept = 10

  private let store: StoreState
  /// Oldest first.
  private(set) var taken: [KeyValueHash] = []
  private var cursor: HashCursor?
  private var job: LongJob?

  init(_ store: StoreState) {
    self.store = store
    resume()
  }

  /// The revision that is being hashed.
  var revisionUnderWay: Int64? { cursor?.revision }

  func hash(at revision: Int64) -> KeyValueHash? { taken.last { $0.revision == revision } }

  /// Resets the state to the hash record in the database, and restarts an unfinished hash.
  func resume() {
    (taken, cursor, job) = ([], nil, nil)
    guard let record = storedRecord, record.revision == store.machine.kv.compactRevision else {
      return
    }
    if let hash = record.hash {
      taken = [
        KeyValueHash(hash: hash, revision: record.revision, compactRevision: record.previous)
      ]
    } else if store.machine.kv.finishedCompactRevision < record.revision {
      cursor = store.machine.kv.beginCompactionHash(after: record.previous)
    }
  }

  /// Begins the hash of a compaction that has just been accepted.
  func begin(after previous: Int64) {
    cursor = store.machine.kv.beginCompactionHash(after: previous)
    save(CompactionHashRecord(revision: store.machine.kv.compactRevision, previous: previous))
  }

  func takeLoad(slices: Int) -> ReaderJob? {
    cursor?.takeLoad(records: slices * Limits.compactionHashRecordsPerSlice)
  }

  func step() {
    guard var next = cursor.take() else { return }
    defer {
      job = cursor == nil ? nil : job ?? LongJob.hashingHistory(of: store.backend)
      job?.advance(to: next.visited)
    }
    do throws(KVError) {
      _ = try store.machine.kv.advance(&next, records: Limits.compactionHashRecordsPerSlice)
    } catch {
      // The compaction goes on without a hash, and may well remove the damaged value.
      return precondition(error == .damagedValue, "the hash of a compaction cannot fall behind one")
    }
    guard let result = next.result else { return cursor = next }
    taken = (taken + [result]).suffix(Self.kept)
    save(
      CompactionHashRecord(
        revision: result.revision, previous: result.compactRevision, hash: result.hash))
  }

  private var storedRecord: CompactionHashRecord? {
    guard let view = try? store.backend.makeReadView() else { return nil }
    return withExtendedLifetime(view) {
      (try? view.get(.meta, BackendKey.compactionHash)).flatMap(CompactionHashRecord.init)
    }
  }

  private func save(_ record: CompactionHashRecord) {
    store.buffers.put(.meta, BackendKey.compactionHash, record.encoded)
  }
}
