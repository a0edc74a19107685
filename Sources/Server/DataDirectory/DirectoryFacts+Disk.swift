import ApusBase
import ApusConfiguration
import ApusStorage
import RaftActor
import StoreActor

// Gathers the facts. Nothing in this file writes to the directory.

extension DirectoryFacts {
  /// - Parameter backend: the directory's own store, if it has one.
  /// - Parameter condition: an untouched database is only a copy of the store, and is left out.
  init(reading layout: MemberDirectory, backend: Backend?, _ condition: EtcdFiles.Condition) throws
  {
    self.init()
    hasUnfinishedRestore = Path.exists(layout.unfinished)
    store = try backend.map(Store.init)
    if Path.exists(layout.etcdStore), condition != .untouched {
      etcd = try EtcdStore(layout).facts(comparingWith: store?.tie == nil ? backend : nil)
      etcd?.continuesExport = condition == .continued
    } else if store == nil, Path.exists(layout.store) {
      // A first start makes this directory before the WAL, and the store's file after it.
      store = Store()
    }
    guard WriteAheadLog.exists(directory: layout.wal) else { return }
    do throws(WALError) {
      wal = try WAL(reading: layout, storeIndex: store?.index)
      if etcd != nil, store != nil || condition != .unmaintained {
        wal?.isSpliced = try WALReader(directory: layout.wal).isSpliced()
      }
    } catch {
      (wal, walError) = (nil, error)
    }
    let plain = MemberDirectory(layout.path)
    if store == nil, let etcd, layout.wal != plain.wal, WriteAheadLog.exists(directory: plain.wal) {
      // If it is unreadable, it is still known where a restore has ended it.
      let restoredEnd = etcd.hasFoundingSnapshot ? etcd.index : nil
      defaultWALEnd = (try? WAL(reading: plain, storeIndex: nil).lastIndex) ?? restoredEnd
    }
  }
}

extension DirectoryFacts.Store {
  init(_ backend: Backend) throws {
    let (index, term) = backend.progress
    let membership = try StoreLoader.membership(backend: backend, position: SnapshotMetadata())
    let view = try backend.makeReadView()
    defer { withExtendedLifetime(view) {} }
    self.init(
      index: index, term: term,
      tie: try view.get(.meta, BackendKey.walTie).flatMap { WALTie(decoding: Bytes($0)) },
      members: Set(membership.members.map(\.id) + membership.removed))
  }
}

extension DirectoryFacts.WAL {
  init(_ recovered: WALRecovered) {
    let state = recovered.snapshot.confState
    let founders = recovered.entries.prefix {
      $0.kind == .configurationChange && $0.term == Term.founding
    }
    self.init(
      owner: recovered.metadata, hardState: recovered.hardState, base: recovered.snapshot,
      terms: recovered.entries.map(\.term), newestSnapshot: recovered.snapshot.index,
      runs: recovered.runs,
      firstMembers: state.voters + state.learners
        + founders.compactMap { try? ConfChange(decoding: $0.data).nodeID })
  }

  fileprivate init(reading layout: MemberDirectory, storeIndex: LogIndex?) throws(WALError) {
    let reader = WALReader(directory: layout.wal, asEtcd: storeIndex == nil)
    var recovered: WALRecovered
    var shortfall: WALError?
    do throws(WALError) { recovered = try reader.recover() } catch {
      // The synced mark may describe another WAL, or a later moment than a copy of the segments.
      guard let unmarked = try? reader.recover(isCopy: true) else { throw error }
      (recovered, shortfall) = (unmarked, error)
    }
    let newest = recovered.snapshot.index
    let hasReceived = Path.exists(layout.receivedSnapshot(newest))
    if let storeIndex, storeIndex < newest, !hasReceived,
      let longer = try? reader.recover(from: storeIndex, isCopy: shortfall != nil)
    {
      recovered = longer
    }
    self.init(recovered)
    newestSnapshot = newest
    hasReceivedSnapshot = hasReceived
    self.shortfall = shortfall
  }
}

extension WALReader {
  /// Whether segments of different WALs lie side by side. Each segment begins with the running
  /// checksum of the previous one.
  fileprivate func isSpliced() throws(WALError) -> Bool {
    var previous: UInt32?
    for segment in try segments() {
      var (first, last): (UInt32?, UInt32?) = (nil, nil)
      _ = try forEachRecord(in: segment) { (record) throws(WALError) in
        first = first ?? record.crc
        last = record.crc
      }
      if let previous, previous != first { return true }
      previous = last
    }
    return false
  }
}
