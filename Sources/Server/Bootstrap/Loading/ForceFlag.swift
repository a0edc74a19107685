import ApusAutopilot
import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
import RaftActor
import StoreActor

/// Whether a start carries out `--force-new-cluster`.
///
/// The flag is easily left in place, and would then split the cluster at the next reboot. So it is
/// ignored if it was provably left over.
package enum ForceFlag: Sendable {
  case absent
  case applies
  case leftOver
  /// The program has restarted itself, and the flag was meant for its first run.
  case spent

  /// What a start with the flag records. A start without the flag deletes it.
  package struct Mark: Codable, Sendable {
    fileprivate var peerURLs: [String] = []
    /// Ties the mark to its data, because a fresh copy can be laid over the directory.
    fileprivate var lineage = Lineage()
    /// The start's `--force-new-cluster-bump-amount`. A stored mark may lack it.
    private var revisionBump: Int64?

    /// Stands for a mark whose file is empty or cannot be decoded.
    fileprivate init() {}

    package init(_ configuration: MemberConfiguration, _ start: StartingPoint) {
      (peerURLs, lineage) = (configuration.sortedPeerURLs, start.committed)
      revisionBump = configuration.forcedRevisionBump
    }

    /// Whether the revision was raised in the history that `current` continues.
    func hasRaisedRevision(in current: Lineage) -> Bool {
      revisionBump ?? 0 > 0 && current.coverage(of: lineage) == .complete
    }
  }

  init(
    _ configuration: MemberConfiguration, after restart: RestartReason?,
    _ runtime: any ProtocolRuntime
  ) async throws {
    switch restart {
    case _ where !configuration.forceNewCluster: self = .absent
    case .resume, .rejoin, .standby: self = .spent
    case nil, .repeatForcedStart:
      self = try await Self.isLeftOver(configuration, runtime) ? .leftOver : .applies
    }
  }

  /// A full disk does not prevent the start, so errors are ignored.
  func updateMark(_ configuration: MemberConfiguration, _ start: StartingPoint) {
    let mark = configuration.directory.forceMark
    switch self {
    case .absent: try? mark.remove()
    // A first attempt that was ignored leaves no mark, so that the operator can repeat it. After a
    // restart of the program, it is unknown whether the flag was applied.
    case .leftOver where (try? mark.exists) != true: break
    case .applies, .leftOver, .spent: try? mark.write(Mark(configuration, start))
    }
  }

  private static func isLeftOver(
    _ configuration: MemberConfiguration, _ runtime: any ProtocolRuntime
  ) async throws -> Bool {
    let (mark, failedReads) = (configuration.directory.forceMark, FailedReads.count)
    let copy = try DataCopy(reading: configuration.directory, consultsSnapshots: true)
    guard !copy.peers.isEmpty else {
      if !copy.members.isEmpty || FailedReads.count == failedReads { return false }
      // A member that cannot read who its peers are would split their cluster.
      throw StorageError("the list of members cannot be read; check the device")
    }
    return try await isLeftOver(
      configuration, on: copy, mark: mark.exists ? mark.read() ?? Mark() : nil, runtime)
  }

  package static func isLeftOver(
    _ configuration: MemberConfiguration, on copy: DataCopy, mark: Mark?,
    _ runtime: any ProtocolRuntime
  ) async throws -> Bool {
    let (urls, timeout) = (configuration.sortedPeerURLs, configuration.requestTimeout)
    let registered = copy.members.first { copy.owners.contains($0.id) }?.peerURLs.sorted() ?? urls
    // The flags of a member may have kept outdated URLs all along.
    let isInPlace =
      registered == urls || mark.map { $0.peerURLs == urls && copy.holds($0.lineage) } == true
    guard isInPlace, !copy.peers.isEmpty, mark != nil || configuration.membership == .auto else {
      return false
    }
    let answers = try await runtime.survey(copy.members.flatMap(\.peerURLs), timeout: timeout)
      .filter { $0.cluster == copy.cluster }
    // This process does not listen yet, so it is a copy of the member that responds in its place.
    if answers.contains(where: { registered.contains($0.url) }) { return false }
    let listsOthers = configuration.initialCluster.contains {
      $0.name != configuration.name && copy.peers.contains(where: $0.describes)
    }
    let (reason, remedy): (String, String)
    if answers.contains(where: { $0.history.map { $0.id == $0.leader } ?? false }) {
      (reason, remedy) = ("the other members have a leader", "stop them first")
    } else if mark != nil, listsOthers || !answers.isEmpty {
      reason = "the previous start had it too"
      remedy = "stop the other members, and list only this one in --initial-cluster"
    } else {
      return false
    }
    runtime.log.warn(
      "ignoring --force-new-cluster, because \(reason). Remove the flag. To force a new cluster, "
        + remedy)
    return true
  }
}

extension MemberConfiguration {
  fileprivate var sortedPeerURLs: [String] { advertisePeerURLs.map(\.description).sorted() }
}

extension MemberDirectory {
  var forceMark: StateFile<ForceFlag.Mark> { StateFile(member + "/forced") }
}
