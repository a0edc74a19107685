import ApusBase
public import ApusConfiguration
import ApusStorage
import RaftActor
import StoreActor

extension DataCopy {
  /// Reads a directory whose store is not open, however damaged it is. It changes no file.
  ///
  /// - Parameter consultsSnapshots: if the store may have lost members, adds those with which a
  ///   start would rebuild it. That does not apply to a WAL on which Apus has never run.
  public init(reading layout: MemberDirectory, consultsSnapshots: Bool = false) throws {
    let failedReads = FailedReads.count
    let store = try ReadableStore(layout)
    let reader = WALReader(directory: layout.wal)
    let whole = try unlessDamaged(reader.recover())
    let (index, term) = (store.index ?? 0, store.term)
    let wal =
      try whole ?? unlessDamaged(reader.recover(isCopy: true))
      ?? unlessDamaged(reader.readablePrefix(after: index, term: term))
    // etcd 3.4 leaves an old term in a store that it sends.
    let knownTerm = wal.flatMap { $0.snapshot.index == index ? $0.snapshot.term : nil } ?? term
    var members = store.members
    if consultsSnapshots, members.isEmpty || store.hasLosses, let wal, !wal.runs.isEmpty {
      let file =
        try unlessDamaged(SnapshotFile.metadata(of: layout.receivedSnapshot(wal.snapshot.index)))
        ?? unlessDamaged(SnapshotFile.metadata(of: layout.etcdStore))
      let listed = file?.members.compactMap { try? MemberRecord(decodingJSON: $0.value) } ?? []
      var membership = Membership(members: listed, removed: [])
      // An export may be far behind the store, and without one the whole WAL is replayed.
      let base = file?.consistentIndex ?? 0
      let later = try unlessDamaged(reader.recover(from: base, isCopy: true))
      for entry in later?.entries ?? [] where entry.index > base {
        membership.follow(entry, maxLearners: .max)
      }
      members += membership.members.filter { !store.members.map(\.id).contains($0.id) }
    }
    self.init(
      store: store.index.map { Lineage(stored: store.lineage, index: $0, term: knownTerm) },
      storeOwner: store.tie?.owner, members: members, wal: wal, isWALWhole: whole != nil,
      contradiction: try layout.contradiction.read(), isComplete: FailedReads.count == failedReads)
  }
}

/// The metadata that can still be read from a possibly damaged store.
private struct ReadableStore {
  /// Nil if it cannot be read.
  var index: LogIndex?
  var term: Term = 0
  var lineage: Bytes?
  var tie: WALTie?
  var members: [MemberRecord] = []
  var hasLosses = false

  init(_ layout: MemberDirectory) throws {
    var isWhole = true
    if try Backend.exists(directory: layout.store) {
      do {
        try ReadableRecords(directory: layout.store)
          .scan([.members, .meta], lost: { _ in isWhole = false }) { take($0, Bytes($1), $2) }
      } catch {
        if error.isFailedLook { throw error } else { isWhole = false }
      }
    }
    hasLosses = !isWhole
    if index == nil, isWhole, try !FileSystem.exists(layout.etcdStore) { index = 0 }
  }

  private mutating func take(_ table: BackendBucket, _ key: Bytes, _ value: UnsafeRawBufferPointer)
  {
    switch (table, key) {
    case (.members, _):
      if let member = try? MemberRecord(decodingJSON: Bytes(value)) { members.append(member) }
    case (_, BackendKey.consistentIndex): index = UInt64(bigEndianBytes: value)
    case (_, BackendKey.term): term = UInt64(bigEndianBytes: value) ?? 0
    case (_, BackendKey.lineage): lineage = Bytes(value)
    case (_, BackendKey.walTie): tie = WALTie(decoding: Bytes(value))
    default: break
    }
  }
}
