import ApusBase

// The hash of all that a compaction finds, taken before it removes anything. `HashKV` answers with it, as in
// etcd: at a revision it says the same before, during and after a compaction there.

/// Of the last compactions, and of the one that is being hashed.
struct CompactionHashes {
  /// As many as etcd remembers.
  private static let kept = 10

  /// Oldest first.
  private(set) var taken: [KeyValueHash] = []
  var underWay: HashCursor?

  /// Takes up what the file of `kv` says.
  init(resuming kv: KeyValueMachine<DiskRecords>, _ backend: Backend) {
    guard let record = Self.record(in: backend), record.revision == kv.compactRevision else {
      return
    }
    if let hash = record.hash {
      taken = [
        KeyValueHash(hash: hash, revision: record.revision, compactRevision: record.previous)
      ]
    } else if kv.finishedCompactRevision < kv.compactRevision {
      underWay = kv.beginCompactionHash(after: record.previous)
    }
  }

  private static func record(in backend: Backend) -> CompactionHashRecord? {
    guard let view = try? backend.makeReadView() else { return nil }
    return withExtendedLifetime(view) {
      (try? view.get(.meta, BackendKey.compactionHash)).flatMap(CompactionHashRecord.init)
    }
  }

  mutating func add(_ hash: KeyValueHash) {
    taken.append(hash)
    if taken.count > Self.kept { taken.removeFirst() }
  }

  func hash(at revision: Int64) -> KeyValueHash? { taken.last { $0.revision == revision } }
}

extension KVStore {
  private static let hashedPerSlice = 1000

  /// Begins the hash of a compaction that has just been accepted.
  func hashCompaction(after previous: Int64) {
    compactionHashes.underWay = machine.kv.beginCompactionHash(after: previous)
    store(CompactionHashRecord(revision: machine.kv.compactRevision, previous: previous))
    for read in longReads.reads(LongHash.self) {
      if awaitsHash(read) { read.isReady = false } else { longReads.resume(read) }
    }
  }

  /// One slice of it.
  func hash(_ cursor: inout HashCursor) {
    do throws(KVError) {
      _ = try machine.kv.advance(&cursor, records: Self.hashedPerSlice)
    } catch {
      precondition(error == .damagedValue, "the hash of a compaction cannot fall behind one")
      // The compaction goes on without a hash, and may well remove the damaged value.
      compactionHashes.underWay = nil
      return releaseHashReads()
    }
    compactionHashes.underWay = cursor
    guard let result = cursor.result else { return }
    compactionHashes.underWay = nil
    compactionHashes.add(result)
    store(
      CompactionHashRecord(
        revision: result.revision, previous: result.compactRevision, hash: result.hash))
    releaseHashReads()
  }

  private func store(_ record: CompactionHashRecord) {
    machine.kv.store.buffers.put(.meta, BackendKey.compactionHash, record.encoded)
  }

  // MARK: - Who asks for it meanwhile

  func beginHash(_ id: UInt64, at revision: Int64, isComputed: Bool) throws(KVError) {
    let read = LongHash(id: id, cursor: try machine.kv.beginHash(revision), isComputed: isComputed)
    read.isReady = !awaitsHash(read)
    if !read.isReady { compactionPauses = false }
    longReads.add(read)
  }

  private func awaitsHash(_ read: LongHash) -> Bool {
    !read.isComputed && compactionHashes.underWay?.revision == read.cursor.revision
  }

  var hasWaitingHashReads: Bool {
    compactionHashes.underWay != nil && longReads.reads(LongHash.self).contains { !$0.isReady }
  }

  /// Has those go on that waited for a compaction's hash, whether there is one now or not.
  func releaseHashReads() {
    for read in longReads.reads(LongHash.self) { longReads.resume(read) }
  }
}
