package import ApusAutopilot
package import ApusBase
package import ApusConfiguration
import ApusDataDirectory
import ApusIntegrity
package import ApusPeerTransport
import StoreActor

/// The step of a ``MemberStart`` that decides whether the process restarts from its data, founds a
/// cluster or joins one. The simulator runs it too.
package actor StartPlanner: ProtocolActor {
  /// What the ``StorageLoader`` is to do.
  package enum Plan: Sendable {
    case restart
    case found(InitialIdentities)
    case join(ExistingCluster)
  }

  /// Returns why the backup target forbids a new cluster with these peer URLs, and with this ID unless
  /// that is random. It does not block, but returns ``Obstacle/founders`` until the target responds.
  package typealias BackupCheck = @Sendable (ClusterID?, _ peerURLs: [String]) -> Obstacle?

  /// The process has the files of a member that an operator has removed, and must end.
  package struct Removed: Error {}

  /// As long as etcd waits for the other founders (`BootstrapTimeoutEffective`).
  private static let foundersTimeout: Duration = .seconds(1)

  package nonisolated let runtime: any ProtocolRuntime
  private let configuration: MemberConfiguration
  private let settings: AutopilotSettings
  private let disk: any BootstrapHost
  private let backup: BackupCheck?
  /// Set while a process with `--membership=auto` waits for its admission.
  package private(set) var application: AutomaticStart?

  package init(
    _ configuration: MemberConfiguration, _ settings: AutopilotSettings, disk: any BootstrapHost,
    backup: BackupCheck? = nil, runtime: any ProtocolRuntime
  ) {
    self.runtime = runtime
    self.configuration = configuration
    self.settings = settings
    self.disk = disk
    self.backup = backup
  }

  /// - Parameter observed: what the member found out just before it restarted itself.
  /// - Returns: nil if the directory has changed meanwhile, so that the process must begin again.
  /// - Throws: ``Removed``, or the reason why the member cannot start.
  package func run(observed: RejoinCause?, display: any ApplicantDisplay) async throws -> Plan? {
    if try disk.isContradicted, !configuration.forceNewCluster,
      try await Kinship(disk.readCopy(), configuration)
        .isStillOutvoted(timeout: settings.pollTimeout, runtime)
    {
      throw Damage.otherHistory
    }
    if settings.isAutomatic { return try await apply(observed: observed, display) }
    switch try disk.examine() {
    case .whole: return .restart
    case .incomplete(let reason): throw StorageError(reason, isLoss: true)
    case .empty where settings.mayFound: return .found(try await found())
    case .empty:
      let flags = try InitialClusterSource(configuration: configuration, log: log).expected()
      return .join(try await ExistingCluster.find(flags, runtime))
    }
  }

  /// A running member has sent a Raft request to this process.
  package func called(byMemberAt urls: [String]) {
    application?.called(byMemberAt: urls, now: runtime.now)
  }

  /// Refuses a founder that has run before (see ``Founding``). The ``PeerGuard`` asks the peers that
  /// are not running yet.
  private func found() async throws -> InitialIdentities {
    let founders = try await InitialClusterSource(configuration: configuration, log: log)
      .newCluster(runtime)
    let urls = founders.members.filter { $0.id != founders.localID }.flatMap(\.peerURLs)
    while true {
      let obstacle = backup?(
        founders.clusterID, founders.members.flatMap(\.peerURLs).map(\.description))
      let peers = try await runtime.survey(urls.map(\.description), timeout: Self.foundersTimeout)
      if peers.contains(where: { Listing(of: founders.localID, by: $0) != .absent }) {
        throw StorageError(RejoinCause.earlierRun(of: founders.localID).reason)
      }
      // A late founder gets the history from the others, who may have begun the backup by now.
      let isLate = peers.contains { peer in
        peer.cluster == founders.clusterID
          && (peer.history?.leader ?? 0 != 0 || peer.members.contains { !$0.clientURLs.isEmpty })
      }
      guard let obstacle, !isLate else { return founders }
      if obstacle == .backupHistory { throw StorageError(obstacle.explanation) }
      try await runtime.sleep(for: settings.pollInterval)
    }
  }

  /// Exchanges reports with the other members in rounds, until the process may found or join.
  private func apply(observed: RejoinCause?, _ display: any ApplicantDisplay) async throws -> Plan?
  {
    application = try AutomaticStart(
      settings: settings, observed: observed, isForced: configuration.forceNewCluster,
      mayRepair: configuration.repairAttemptsPerHour > 0, host: disk, backup: backup,
      seed: runtime.random())
    let (cause, timeout) = (application?.cause, settings.pollTimeout)
    if application != nil { try display.open(for: self, because: cause) }
    while let urls = application?.beginRound(now: runtime.now), let request = application?.report {
      let responses = Dictionary(
        uniqueKeysWithValues: try await urls.concurrentCompactMap { [runtime] url in
          try await runtime.exchange(request, with: url, timeout: timeout).map { (url, $0) }
        })
      let members = cause == nil ? [] : urls.filter { responses[$0]?.member != nil }
      let peers = try await runtime.survey(members, timeout: timeout)
      switch try application?.endRound(responses: responses, peers: peers, now: runtime.now) {
      case .examineAgain, nil: return nil
      case .removed: throw Removed()
      case .wait(let obstacle): display.show(obstacle, silent: urls.filter { responses[$0] == nil })
      case .admitted(let admission):
        display.show(nil, silent: [])
        if admission.isFounder { return .found(try admission.founders()) }
        var cluster = ExistingCluster(
          id: admission.view.cluster, local: admission.id,
          members: admission.view.members.map(\.record), everAdded: admission.view.everAdded)
        try await cluster.checkVersions(isAdmitted: true, timeout: timeout, runtime)
        return .join(cluster)
      }
      try await runtime.sleep(for: settings.pollInterval)
    }
    return .restart
  }
}
