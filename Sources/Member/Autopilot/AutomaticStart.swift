import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

/// The start of a member with `--membership=auto` that has no usable data: waits for a place in a
/// cluster, and creates the new member's files.
struct AutomaticStart {
  private let loader: StorageLoader
  private let metrics: MemberMetrics
  private let dialing: PeerDialer
  private let ticket: Ticket
  /// Whether the directory must not be opened, because the member has given up its data.
  let replacesData: Bool

  private var configuration: MemberConfiguration { loader.configuration }
  private var log: EtcdLogger { loader.log }

  /// Returns nil in manual mode.
  init?(_ loader: StorageLoader, metrics: MemberMetrics, dialing: PeerDialer) throws {
    guard loader.configuration.membership == .auto else { return nil }
    self.loader = loader
    self.metrics = metrics
    self.dialing = dialing
    ticket = try TicketFile(loader.configuration.directory).read() ?? Ticket()
    // The flag overrides the ticket only if an operator has started the process with it.
    let isForced = !Rejoin.takeMark() && loader.configuration.forceNewCluster
    replacesData = ticket.replacesData && !isForced
  }

  /// Blocks until the member may start.
  ///
  /// - Parameter empty: the directory, if it was found empty; nil if its data is to be replaced.
  func run(in empty: DataDirectory?) throws -> MemberStorage {
    let application = Application(
      configuration: configuration, ticket: ticket, metrics: metrics, log: log)
    let admission = try application.waitForAdmission()
    let directory = try empty ?? replaceData()
    guard !WriteAheadLog.exists(directory: directory.layout.wal) else {
      throw StorageError(
        "data was put into \(directory.layout.path) while the member was waiting to join; start "
          + "the member again to use that data")
    }
    // If the process dies before its files are complete, the next start does not use them.
    var ticket = application.ticket
    ticket.replacesData = true
    try TicketFile(directory.layout).write(ticket)
    return try admission.isFounder
      ? found(admission, in: directory) : join(admission, in: directory)
  }

  private func replaceData() throws -> DataDirectory {
    let moved = try KeptFiles(configuration.directory).setMemberAside(
      DataCopy(reading: configuration.directory))
    if !moved.isEmpty {
      log.warn(
        "moved the data of the former member aside; delete it when you no longer need it",
        ("moved-to", moved))
    }
    return try loader.prepare()
  }

  private func found(
    _ admission: Application.Admission, in directory: DataDirectory
  ) throws -> MemberStorage {
    let members = try admission.view.members.map {
      InitialIdentities.Member(
        id: $0.id, name: $0.name, peerURLs: try $0.peerURLs.map { try EtcdURL($0) })
    }
    log.info("bootstrapping cluster", ("members", members.map(\.id.hex)))
    return try loader.bootstrap(
      InitialIdentities(clusterID: admission.view.cluster, localID: admission.id, members: members),
      in: directory)
  }

  private func join(
    _ admission: Application.Admission, in directory: DataDirectory
  ) throws -> MemberStorage {
    var cluster = ExistingCluster(
      id: admission.view.cluster, local: admission.id, members: admission.view.members.map(\.record)
    )
    log.info(
      "joining a running cluster", ("cluster-id", cluster.id.hex),
      ("members", cluster.members.map(\.id.hex)))
    cluster.oldestRelease = try ExistingClusterProbe(
      configuration: configuration, log: log, dialing: dialing
    ).oldestRelease(of: cluster, timeout: AutopilotSettings(configuration).pollTimeout)
    return try loader.join(cluster, in: directory)
  }
}
