import ApusActors
import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusPeerTransport
import ApusStorage
import ApusTLS
import RaftActor
import StoreActor

/// What the stopped member from which a cluster is recovered holds, and knows of its old cluster.
struct Survivor {
  private static let probeTimeout: Duration = .seconds(3)

  let backend: Backend
  let owner: WALMetadata
  /// All entries after the store. The commit index on a disk lags behind the acknowledged writes,
  /// so the uncommitted ones count too.
  let entries: [Entry]
  let membership: Membership
  /// Why the data may not be the member's newest, or not the cluster's.
  let doubts: [(loss: String, remedy: String)]
  private let layout: MemberDirectory

  init(_ directory: DataDirectory, _ backend: Backend) throws {
    self.backend = backend
    layout = directory.layout
    let wal = try? WALReader(directory: layout.wal).recover(isCopy: true)
    guard let owner = directory.tie?.owner ?? wal?.metadata else {
      throw StorageError(
        "\(layout.wal) holds no readable WAL. If it is elsewhere, pass --source-wal-dir. Otherwise "
          + "save the store with \"apusutl snapshot save FILE --data-dir \(layout.path) "
          + "--accept-loss\", and restore that file")
    }
    let rest = UnappliedEntries(walDirectory: layout.wal, after: backend)
    self.owner = owner
    entries = rest.entries
    let stored = try StoreLoader.membership(
      backend: backend, position: wal?.snapshot ?? SnapshotMetadata())
    membership = entries.reduce(into: stored) { $0.follow($1, maxLearners: .max) }
    guard !membership.members.isEmpty else {
      throw StorageError("the member never received any data; use another member or a backup")
    }
    let isListed = membership[id: owner.nodeID] != nil
    let remedy = "Prefer another member or a backup"
    doubts = [
      (rest.problem ?? directory.problem).map {
        (
          "the newest writes may be missing: \($0)",
          "If the member has a --wal-dir, pass it as --source-wal-dir"
        )
      },
      isListed
        ? nil : ("the member was removed or had not caught up, so its data may be old", remedy),
      try StoreReplacement(layout).hasDiverged
        ? ("the member's data differed from the majority's", remedy) : nil,
    ].compactMap { $0 }
  }

  var lastIndex: LogIndex { entries.last?.index ?? backend.progress.consistentIndex }

  /// A sentence that says how recent the data is.
  var recency: String {
    if let point = try? layout.syncPoint.read(), point.index <= lastIndex,
      membership.isLearner(owner.nodeID)
    {
      return "It has every write that was acknowledged before \(Self.moment(point.time))."
    }
    let segments = ((try? Directory.names(layout.wal)) ?? []).filter { $0.hasSuffix(".wal") }
    guard let last = segments.max(), let file = try? FileStatus(Path.join(layout.wal, last)) else {
      return "The age of the data is unknown."
    }
    return
      "Its WAL was last modified on \(Self.moment(file.modified.components.seconds)). The data may "
      + "be older: only a member with --permanent-learner records how far behind it is."
  }

  private static func moment(_ time: Int64) -> String {
    let age = Double(WallClock.seconds) - Double(time)
    return HTTPDate.text(seconds: time)
      + (age < 0
        ? " (ahead of this host's clock)" : " (\(NumberText.time(seconds: max(1, age))) ago)")
  }

  func requireVotersGone() throws {
    let (voters, cluster) = (membership.members.filter { !$0.isLearner }, owner.clusterID)
    let log = EtcdLogger(sink: .standardError())
    let running: [String] = try LoopRuntime.run(dialing: PeerDialer(), log: log) { runtime in
      try await voters.concurrentCompactMap { voter in
        for url in voter.peerURLs where try await Self.answers(url, in: cluster, runtime) {
          return "\(voter.name.printable) (\(url))"
        }
        return nil
      }
    }
    guard running.isEmpty else {
      throw StorageError(
        "voters of the old cluster still answer: \(running.joined(separator: ", ")). Two clusters "
          + "would accept writes, and a voter may have newer data. Stop them, or pass --rehearsal "
          + "for a drill")
    }
  }

  /// Whatever accepts a connection counts, unless it names another cluster. A voter may hang, or
  /// demand a certificate.
  private static func answers(_ url: String, in cluster: ClusterID, _ runtime: LoopRuntime)
    async throws -> Bool
  {
    let address = try EtcdURL(url).listenAddress
    let accepts: Bool = await withCheckedContinuation { caller in
      runtime.loop.execute {
        PeerDialer().connect(
          to: address, serverName: nil, timeout: probeTimeout, loop: runtime.loop
        ) {
          let connection = try? $0.get()
          connection?.close()
          caller.resume(returning: connection != nil)
        }
      }
    }
    guard accepts else { return false }
    return try await runtime.get(url, "/members", timeout: probeTimeout)?.cluster ?? cluster
      == cluster
  }
}
