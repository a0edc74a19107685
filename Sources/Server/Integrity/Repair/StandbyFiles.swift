package import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
package import ApusObservability
package import ApusPeerTransport
package import ApusStorage
import Glibc
package import RaftActor
import StoreActor
import Synchronization

/// The ``StandbyDisk`` of a real member. The repair thread uses it, while the event loop responds
/// to peers that are damaged in other places.
package final class StandbyFiles: StandbyDisk {
  private struct Opened {
    let store: DamagedStore?
    let identity: StandbyRepair.Identity
    /// The store is read once, because retries may continue for days.
    var damaged: Set<Revision>
  }

  private let layout: MemberDirectory
  private let log: EtcdLogger
  private let listed: @Sendable () -> [String]
  private let opened = Mutex<Opened?>(nil)

  package init(
    _ layout: MemberDirectory, log: EtcdLogger, listedPeers: @escaping @Sendable () -> [String]
  ) {
    self.layout = layout
    self.log = log
    listed = listedPeers
  }

  package var journal: RepairJournal { RepairJournal(layout) }
  package func save(_ journal: RepairJournal) throws { try journal.save(in: layout) }
  package func readCopy() throws -> DataCopy { try DataCopy(reading: layout) }
  package func listedPeers() -> [String] { listed() }

  package func examine(for kind: Damage.Kind) -> FileCondition {
    let wal = FileCondition(walOf: layout, bypassingCache: kind == .wal)
    return wal == .intact ? FileCondition(storeOf: layout) : wal
  }

  package func readWAL() throws -> WALRecovered {
    if try EtcdFiles(layout).hasOtherDatabase {
      throw RepairObstacle.failed("\(layout.path) also holds etcd's store \(layout.etcdStore)")
    }
    return try WALReader(directory: layout.wal).recover()
  }

  // MARK: - Single records

  /// The response to any request on the peer port. It is never 404, which would mean a running etcd.
  package func respond(path: String, body: Bytes) -> PeerResponse {
    let refusal = PeerResponse(status: 503, text: "the member is in standby")
    guard path == RepairEndpoint.records, let request = RepairRequest(peerJSON: body),
      let wanted = request.records
    else { return refusal }
    // The health checks on this thread must not wait while the whole store is read.
    return opened.withLockIfAvailable { opened -> PeerResponse in
      guard let store = opened?.store, let identity = opened?.identity,
        request.cluster == identity.owner.clusterID,
        identity.copy.peers.contains(where: { $0.id == request.member })
      else { return refusal }
      return RecordExchange.response(to: wanted, identity.lineage) {
        try store.copies(of: $0, bytesMax: $1)
      }
    } ?? refusal
  }

  /// There are none if the pages are damaged, which only a snapshot repairs.
  package func damagedRecords(of identity: StandbyRepair.Identity) -> Set<Revision> {
    opened.withLock { opened in
      if let damaged = opened?.damaged { return damaged }
      let store = try? DamagedStore(directory: layout.store)
      let damaged = Set((try? store?.damagedRevisions()) ?? [])
      opened = Opened(store: store, identity: identity, damaged: damaged)
      return damaged
    }
  }

  package func mend(with copies: [RecordCopy]) throws -> [Revision] {
    try opened.withLock { opened in
      // After a failed write it is unknown what the file holds, so the store stays closed.
      var current = opened.take()
      let mended = try current?.store?.mend(with: copies) ?? []
      current?.damaged.subtract(mended)
      opened = current
      return mended
    }
  }

  // MARK: - A whole store

  package func prepareDownload(bytes: Int64, from donor: HistoryReport?) throws {
    if let donor { try layout.carryOut(.freeSpace(donor.lineage, donor.cluster), log: log) }
    try FileSystem.remove(StoreReplacement(layout).download)
    guard StoreReplacement.hasSpace(forStoreOf: bytes, at: layout.member) else {
      throw RepairObstacle.noSpace(forStoreOf: bytes)
    }
    opened.withLock { $0 = nil }
  }

  package func appendToDownload(_ bytes: Bytes) throws {
    let file = try File(StoreReplacement(layout).download, O_WRONLY | O_CREAT | O_APPEND)
    try file.write(bytes)
    try file.syncData()
  }

  package func installDownload(donorTerm: Term) throws -> (index: LogIndex, kept: String) {
    try StoreReplacement(layout).install(donorTerm: donorTerm, log: log)
  }

  package func removeDownload() { try? FileSystem.remove(StoreReplacement(layout).download) }
}
