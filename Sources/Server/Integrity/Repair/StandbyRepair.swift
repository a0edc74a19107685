import ApusBase
package import ApusConfiguration
import ApusDataDirectory
package import ApusObservability
package import ApusPeerTransport
import RaftActor
import StoreActor

/// Brings a member in standby back into service.
///
/// The member first reads its files again, and resumes if the fault has passed.
/// A damaged store is replaced by a peer's. With a damaged WAL the member may have forgotten a vote
/// or an acknowledged entry, so it can only rejoin under a new ID. An intact member that strangers
/// have outvoted changes nothing, and waits until they are gone.
///
/// If the whole store is unreadable for the first 30 election timeouts of a start, a member with an
/// export sets the store aside and exits. Its next start continues from the export and the WAL. A
/// damaged sole member that was founded by discovery reads its WAL every 10 s while it waits.
package actor StandbyRepair: ProtocolActor {
  /// What the process does next.
  package enum Outcome: Sendable {
    case restart
    case rejoin(reason: String)
    case exit
  }

  /// What the data directory says. It is read once, because retries may continue for days.
  package struct Identity: Sendable {
    let owner: WALMetadata
    let copy: DataCopy
    /// Of the WAL, which begins after `base`.
    let lineage: Lineage
    let base: LogIndex
    let peerURLs: [String]
  }

  private static let retryDelayMin: Duration = .milliseconds(250)
  private static let retryDelayMax: Duration = .seconds(10)
  /// How long the repair is tried if the member has an alternative to waiting.
  private static let fallbackDelay: Duration = .seconds(6)
  /// A member that stops more often in an hour may have damage that reading does not show.
  private static let falseAlarmsMax = 5

  package nonisolated let runtime: any ProtocolRuntime
  private let configuration: MemberConfiguration
  private let damage: Damage
  private let disk: any StandbyDisk
  private let metrics: DamageMetrics
  private var journal: RepairJournal
  private var obstacles: ObstacleReport
  private var identity: Identity?
  private var walDamage: String?
  private var unreadableSince: Instant?
  private var examinationDue = Instant.zero

  package init(
    _ damage: Damage, _ configuration: MemberConfiguration, disk: any StandbyDisk,
    metrics: DamageMetrics, runtime: any ProtocolRuntime
  ) {
    self.runtime = runtime
    self.configuration = configuration
    self.damage = damage
    self.disk = disk
    self.metrics = metrics
    journal = disk.journal
    journal.publish(to: metrics)
    obstacles = ObstacleReport(metrics, runtime.log)
    walDamage = damage.kind == .wal ? damage.reason : nil
  }

  package func run() async throws -> Outcome {
    if damage.kind == .history { return try await outlastStrangers() }
    log.info("examining the member's files")
    var firstAttempt: Instant?
    var delay = Self.retryDelayMin
    while true {
      if runtime.now >= examinationDue, let outcome = try await examine() { return outcome }
      let start = firstAttempt ?? runtime.now
      firstAttempt = start
      do { return try await attempt() } catch  where !(error is CancellationError) {
        report(error)
      }
      if identity?.peerURLs.isEmpty ?? true || runtime.now - start >= Self.fallbackDelay {
        if damage.kind == .missingFiles { return .exit }
        // A member cannot start from a damaged WAL. Without a record of the attempt, it would leave
        // service again and again.
        if damage.kind == .values, walDamage == nil, (try? record(succeeded: false)) != nil {
          log.warn("the repair has failed; the member resumes service with its damaged values")
          return .restart
        }
      }
      // The registry may have been down.
      if identity?.peerURLs.isEmpty == true, configuration.registry != nil { identity = nil }
      try await runtime.sleep(for: delay)
      delay = min(delay * 2, Self.retryDelayMax)
    }
  }

  /// Reads the files, and waits for a while if the storage fails. Returns nil if a repair is due.
  private func examine() async throws -> Outcome? {
    let isFirstLook = examinationDue == .zero
    var began = runtime.now
    var condition = disk.examine(for: damage.kind)
    while case .unreadable(let reason) = condition {
      if unreadableSince == nil {
        log.warn(
          "the member cannot read its files, and resumes when it can; check the device",
          ("error", reason))
      }
      let since = unreadableSince ?? runtime.now
      unreadableSince = since
      guard runtime.now - since < configuration.readErrorTimeout else { return nil }
      try await runtime.sleep(for: configuration.electionTimeout)
      began = runtime.now
      condition = disk.examine(for: damage.kind)
    }
    // Wrong bytes seldom become right, so reading them again gets a tenth of the time at most.
    examinationDue = runtime.now + (runtime.now - began) * 9
    let wasUnreadable = unreadableSince.take() != nil
    // No checksum shows that a store was outvoted.
    guard damage != .divergence else { return nil }
    if wasUnreadable {
      // The start judges whatever else is wrong, such as a value that the member can serve without.
      log.warn("the member can read its files again, and resumes")
      return .restart
    }
    // The read error may have passed before the first look, beside a value that was damaged before.
    guard condition == .intact || isFirstLook && damage.isReadError else { return nil }
    return try await resumeAfterFalseAlarm(isIntact: condition == .intact)
  }

  private func resumeAfterFalseAlarm(isIntact: Bool) async throws -> Outcome {
    let count = journal.addFalseAlarm()
    // Without a record, the member cannot tell how often this has happened.
    let isCounted = (try? disk.save(journal)) != nil
    if count > Self.falseAlarmsMax || !isCounted && !damage.isReadError {
      do { if walDamage == nil { return try await attempt() } } catch { report(error) }
      try await runtime.sleep(for: Self.retryDelayMax)
    }
    let state = isIntact ? "intact" : "readable"
    log.warn("the member's files are \(state), so it resumes; check its disk and memory")
    return .restart
  }

  private func report(_ error: any Error) {
    let obstacle = error as? RepairObstacle ?? .failed("\(error)")
    obstacles.update(unreadableSince == nil ? obstacle : .unreadable(otherwise: obstacle))
  }

  /// Installers restore one member and stop the old ones only afterwards, with nobody watching.
  private func outlastStrangers() async throws -> Outcome {
    let copy = try disk.readCopy()
    let (kinship, timeout) = (Kinship(copy, configuration), configuration.surveyTimeout)
    var outvotedAt = runtime.now
    while runtime.now - outvotedAt < timeout * 3 {
      try await runtime.sleep(for: configuration.electionTimeout)
      let isOutvoted = try await kinship.isStillOutvoted(timeout: timeout, runtime)
      // If the contradiction could not be stored, the member cannot tell who the strangers are.
      if isOutvoted || copy.contradiction == nil { outvotedAt = runtime.now }
    }
    log.warn("the members of the other history are gone; this member resumes with its own data")
    return .restart
  }

  private func attempt() async throws -> Outcome {
    if let obstacle = journal.obstacle(limit: configuration.repairAttemptsPerHour) {
      // The member changes nothing, but its peers may need its intact records.
      if obstacle == .tooManyAttempts { _ = try? damagedRecords(of: readIdentity()) }
      throw obstacle
    }
    if let walDamage {
      guard configuration.membership == .auto else { throw RepairObstacle.walDamaged }
      // With nobody to rejoin, the member would exit, although its WAL may become readable again.
      if unreadableSince != nil, disk.listedPeers().isEmpty, try disk.readCopy().peers.isEmpty {
        throw RepairObstacle.walDamaged
      }
      return .rejoin(reason: walDamage)
    }
    do {
      try await replaceStore(of: readIdentity())
    } catch let obstacle as RepairObstacle where obstacle.allowsMending {
      // Only a start shows whether the mended records are enough.
      guard try await mendRecords(of: readIdentity()) > 0 else { throw obstacle }
      log.warn("repaired the store with records from other members")
    } catch let error as WALError where error.isLoss {
      // The next examination waits for a read error that is new.
      if error.isUnreadable, unreadableSince == nil { throw error }
      let state = error.isUnreadable ? "still unreadable" : "damaged too"
      log.error("the WAL is \(state)", ("error", "\(error)"))
      metrics.isWALDamaged.set(true)
      walDamage = "\(error)"
      return try await attempt()
    }
    try? record(succeeded: true)
    return .restart
  }

  private func replaceStore(of own: Identity) async throws {
    let timeout = configuration.surveyTimeout
    let client = DonorClient(owner: own.owner, timeout: timeout, runtime: runtime)
    let donor = try await client.choose(among: own.peerURLs)
    // The installation checks the snapshot itself. This check saves the download.
    let history = try await runtime.survey([donor.url], timeout: timeout).first?.history
    let conflicts = history.map { own.copy.coverage(by: $0.lineage, of: $0.cluster) } == .conflict
    metrics.historiesDiffer.set(conflicts)
    if conflicts { throw RepairObstacle.otherHistory }
    try disk.prepareDownload(bytes: donor.condition.sizeBytes, from: history)
    obstacles.update(nil)
    metrics.isRepairing.set(true)
    defer {
      metrics.isRepairing.set(false)
      disk.removeDownload()
    }
    let donorField = ("remote-peer-id", donor.condition.id.hex)
    log.info("repairing the store with a snapshot from another member", donorField)
    let term = try await client.download(from: donor, indexMin: own.base, to: disk)
    do {
      let (index, kept) = try disk.installDownload(donorTerm: term)
      log.warn(
        "repaired the store; the damaged files were kept", donorField, ("snapshot-index", index),
        ("path", kept))
    } catch {
      try? record(succeeded: false)
      throw error
    }
  }

  private func damagedRecords(of own: Identity) -> Set<Revision> {
    damage.kind == .store && !own.peerURLs.isEmpty ? disk.damagedRecords(of: own) : []
  }

  private func mendRecords(of own: Identity) async throws -> Int {
    try await MendPass(damaged: damagedRecords(of: own), peers: own.peerURLs)
      .run(as: own.owner, own.lineage, timeout: configuration.surveyTimeout, runtime) {
        [disk] in try disk.mend(with: $0)
      }.mendedCount
  }

  private func readIdentity() throws -> Identity {
    if let identity { return identity }
    let (wal, copy) = (try disk.readWAL(), try disk.readCopy())
    var urls = Set(copy.peers.flatMap(\.peerURLs))
    // The flags may name former members, so they count only if the store has lost its list.
    if !copy.members.contains(where: { $0.id == wal.metadata.nodeID }) {
      urls.formUnion(disk.listedPeers())
    }
    let lineage = Lineage(index: wal.snapshot.index, term: wal.snapshot.term)
      .following(wal.entries, through: wal.hardState.commit)
    let read = Identity(
      owner: wal.metadata, copy: copy, lineage: lineage, base: wal.snapshot.index,
      peerURLs: urls.sorted())
    identity = read
    return read
  }

  private func record(succeeded: Bool) throws {
    journal.addAttempt(succeeded: succeeded)
    try disk.save(journal)
  }
}
