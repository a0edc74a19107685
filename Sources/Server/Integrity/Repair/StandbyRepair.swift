import ApusBase
package import ApusConfiguration
import ApusDataDirectory
package import ApusObservability
package import ApusPeerTransport
import Glibc
import RaftActor
import StoreActor

/// Repairs the data directory of a member in standby, and then restarts the member.
///
/// A damaged store is replaced by a peer's. With a damaged WAL the member may have forgotten a vote
/// or an acknowledged entry, so it can only rejoin under a new ID.
package struct StandbyRepair {
  private static let retryDelayMin: Duration = .milliseconds(250)
  private static let retryDelayMax: Duration = .seconds(10)
  /// How long the repair is tried if the member has an alternative to waiting.
  private static let fallbackDelay: Duration = .seconds(6)

  private let configuration: MemberConfiguration
  private let damage: Damage
  private let dialing: PeerDialer
  private let metrics: DamageMetrics
  private let log: EtcdLogger
  private let host: any StandbyHost
  private let replacement: StoreReplacement
  private let mender: StandbyMender
  private var journal: RepairJournal
  private var obstacles: ObstacleReport
  /// What the data directory says. It is read once, because retries may continue for days.
  private var local:
    (identity: StandbyMender.Identity, base: LogIndex, peers: [EtcdURL], copy: DataCopy)?
  private var walDamage: String?

  package init(
    _ configuration: MemberConfiguration, _ damage: Damage, dialing: PeerDialer,
    metrics: DamageMetrics, log: EtcdLogger, mender: StandbyMender, host: any StandbyHost
  ) {
    self.configuration = configuration
    self.damage = damage
    self.dialing = dialing
    self.metrics = metrics
    self.log = log
    self.host = host
    self.mender = mender
    replacement = StoreReplacement(configuration.directory)
    journal = RepairJournal(configuration.directory)
    journal.publish(to: metrics)
    obstacles = ObstacleReport(metrics, log)
    walDamage = damage.kind == .wal ? damage.reason : nil
  }

  /// Blocks until it replaces the process.
  package mutating func run() -> Never {
    let start = Instant.now
    var delay = Self.retryDelayMin
    while true {
      do {
        try attempt()
        host.restartAsMember()
      } catch {
        obstacles.update(error as? RepairObstacle ?? .failed("\(error)"))
      }
      let isHopeless = local?.peers.isEmpty ?? true
      if isHopeless || Instant.now - start >= Self.fallbackDelay { fallBack() }
      blockThread(for: delay)
      delay = min(delay * 2, Self.retryDelayMax)
    }
  }

  /// Returns if the member can only wait for the repair.
  private mutating func fallBack() {
    switch damage.kind {
    case .store, .wal, .history: break
    case .missingFiles:
      log.fatal("the member cannot start", ("error", damage.reason))
      _exit(1)
    case .values:
      // A member cannot start from a damaged WAL. Without a record of the attempt, it would leave
      // service again and again.
      guard walDamage == nil, (try? record(succeeded: false)) != nil else { return }
      log.warn("the repair has failed; the member resumes service with its damaged values")
      host.restartAsMember()
    }
  }

  private mutating func attempt() throws {
    if let obstacle = journal.obstacle(limit: configuration.repairAttemptsPerHour) {
      // The member changes nothing, but its peers may need its intact records.
      if obstacle == .tooManyAttempts { _ = try? mendRecords(asksPeers: false) }
      throw obstacle
    }
    do {
      if walDamage == nil { return try replaceStore() }
    } catch let obstacle as RepairObstacle where obstacle.allowsMending {
      guard try mendRecords(asksPeers: true) else { throw obstacle }
      try? record(succeeded: true)
      return log.warn("repaired the store with records from other members")
    } catch let error as WALError where error.isLoss {
      log.error("the WAL is damaged too", ("error", "\(error)"))
      metrics.isWALDamaged.set(true)
      walDamage = "\(error)"
    }
    host.rejoin(because: walDamage ?? damage.reason)
    throw RepairObstacle.walDamaged
  }

  private mutating func mendRecords(asksPeers: Bool) throws -> Bool {
    guard damage.kind == .store else { return false }
    let local = try local ?? readDirectory()
    self.local = local
    guard !local.peers.isEmpty else { return false }
    return try mender.mend(
      configuration.directory.store, of: local.identity, from: asksPeers ? local.peers : [],
      by: makeClient(for: local.identity.owner))
  }

  private func makeClient(for owner: WALMetadata) -> DonorClient {
    DonorClient(
      owner: owner, dialing: dialing, timeout: configuration.electionTimeout + .seconds(1), log: log
    )
  }

  private mutating func replaceStore() throws {
    let layout = configuration.directory
    if Path.exists(layout.etcdStore) {
      throw RepairObstacle.failed("\(layout.path) also holds etcd's store \(layout.etcdStore)")
    }
    let local = try local ?? readDirectory()
    self.local = local
    let client = makeClient(for: local.identity.owner)
    let donor = try client.choose(among: local.peers)
    // `install` checks the snapshot itself. This check saves the download.
    if let history = try HistoryReport.survey(
      from: [donor.url.description], dialing: dialing, timeout: client.timeout
    ).reports.first {
      let conflicts = local.copy.coverage(by: history.lineage, of: history.cluster) == .conflict
      metrics.historiesDiffer.set(conflicts)
      if conflicts { throw RepairObstacle.otherHistory }
      try KeptFiles(layout).deleteRedundant(beside: history.lineage, of: history.cluster, log: log)
    }
    try Self.requireSpace(forStoreOf: donor.condition.sizeBytes, in: layout)
    mender.close()
    obstacles.update(nil)
    metrics.isRepairing.set(true)
    defer {
      metrics.isRepairing.set(false)
      unlink(replacement.download)
    }
    let donorField = ("remote-peer-id", donor.condition.id.hex)
    log.info("repairing the store with a snapshot from another member", donorField)
    let term = try client.download(from: donor, indexMin: local.base, to: replacement.download)
    let installed: (index: LogIndex, kept: String)
    do { installed = try replacement.install(donorTerm: term) } catch {
      try? record(succeeded: false)
      throw error
    }
    try? record(succeeded: true)
    log.warn(
      "repaired the store; the damaged files were kept", donorField,
      ("snapshot-index", installed.index),
      ("path", installed.kept))
  }

  static func requireSpace(
    forStoreOf bytes: Int64, in layout: MemberDirectory
  ) throws(RepairObstacle) {
    guard StoreReplacement.hasSpace(forStoreOf: bytes, at: layout.member) else {
      // Rounded up, so that the reason does not change with every write to the cluster.
      throw .noSpace(neededBytes: ((bytes &* 2) | (64 << 20 - 1)) &+ 1)
    }
  }

  private func readDirectory() throws -> (StandbyMender.Identity, LogIndex, [EtcdURL], DataCopy) {
    let wal = try WALReader(directory: configuration.directory.wal).recover()
    let copy = DataCopy(reading: configuration.directory)
    var urls = copy.peers.flatMap(\.peerURLs).compactMap { try? EtcdURL($0) }
    // The flags may name former members, so they count only if the store has lost its list.
    if !copy.members.contains(where: { $0.id == wal.metadata.nodeID }) {
      urls += host.listedPeers()
    }
    let lineage = Lineage(index: wal.snapshot.index, term: wal.snapshot.term)
      .following(wal.entries, through: wal.hardState.commit)
    let identity = StandbyMender.Identity(
      owner: wal.metadata, lineage: lineage, peers: copy.peers.map(\.id))
    return (identity, wal.snapshot.index, Array(Set(urls)), copy)
  }

  private mutating func record(succeeded: Bool) throws {
    journal.addAttempt(succeeded: succeeded)
    try journal.save(in: configuration.directory)
  }
}
