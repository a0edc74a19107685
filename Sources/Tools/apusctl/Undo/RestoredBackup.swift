import ApusBackup
import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// A temporary copy of the store as it was at a point of the backup.
final class RestoredBackup {
  /// The backup normally follows the cluster within a second.
  private static let catchUpTimeout = Duration.seconds(3)
  /// A follower learns of new files only every few seconds.
  private static let proofTimeout = Duration.seconds(30)

  /// Whether the history is the cluster's own, as opposed to another one that the user has named.
  let isOwn: Bool
  /// Owns the directory of the store.
  private let source: BackupSource
  private let store: RestoredStore

  /// - Parameter cluster: its ID and its revision.
  init(
    at point: RestorePoint, for cluster: Etcdserverpb_ResponseHeader, _ session: Session,
    _ call: Invocation
  ) async throws(CommandFailure) {
    let source = try BackupSource(url: call.flags.string("from"), call)
    let own = Set(try await BackupMembers.histories(session, cluster: cluster.clusterID).keys)
    func select() throws(CommandFailure) -> HistoryFiles {
      try source.listing {
        try Self.history(in: $0, named: call.flags.string("history"), own: own, for: point)
      }
    }
    var (history, goal) = (try select(), point)
    isOwn = own.contains(history.id.fullName)
    let deadline = Instant.now + Self.catchUpTimeout
    while isOwn, point.follows(history.end), history.end.revision < cluster.revision {
      guard Instant.now < deadline else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "the backup does not reach \(point): it ends at \(history.end.text), and the cluster is at "
            + "revision \(cluster.revision). Nothing was written. Find out why with \"apusctl backup "
            + "check\", or undo from the cluster's history with --to-revision and without --from")
      }
      try? await Task.sleep(for: .milliseconds(500))
      history = try select()
    }
    // The cluster shows what the backup alone cannot: that no key has changed since its end.
    if isOwn, case .time(let time) = point, point.follows(history.end),
      history.timeline().doubt(at: time)?.cause == .end
    {
      goal = .revision(cluster.revision)
    }
    self.source = source
    store = try source.replay(history) { try $0.restore(to: goal) }
    if case .time(let time) = goal, history.timeline().segment(at: time)?.timing == nil {
      throw Self.refusal(
        "that time rests on files of format 1, whose times are not proved. If \"apusutl backup log\" "
          + "confirms it, use --to-revision \(revision)")
    }
    if isOwn { try await requireOwnEntries(session, cluster: cluster.clusterID) }
    call.console.printError("Using \(store.position.text) of history \(store.history.fullName).")
    if !isOwn {
      call.console.printError(
        "Warning: the cluster does not confirm that this history is its own.", .boldRed)
    }
  }

  /// A copy of a data directory continues the same history. Its entries then either lie beyond those
  /// that the members know, or contradict them.
  private func requireOwnEntries(_ session: Session, cluster: ClusterID)
    async throws(CommandFailure)
  {
    let (history, position) = (store.history, store.position)
    let deadline = Instant.now + Self.proofTimeout
    while true {
      let proved = try await BackupMembers.histories(session, cluster: cluster)[history.fullName]
      if let proved, proved >= position.index { break }
      guard proved != nil, Instant.now < deadline else {
        throw Self.refusal(
          "the members do not confirm that \(position.text) of the backup is theirs")
      }
      try? await Task.sleep(for: .milliseconds(200))
    }
    let fork = try source.listing { try HistoryFiles(history, in: $0.target)?.fork(in: $0.target) }
    guard let fork, fork <= position.index else { return }
    throw Self.refusal(
      "two copies of this cluster have written to the backup, so \(position.text) may be the other "
        + "one's. Undo from the cluster's history, without --from")
  }

  private static func refusal(_ reason: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.error, reason + ". Nothing was written")
  }

  /// A cluster ID proves nothing, because a rehearsal with the same flags has the same one.
  private static func history(
    in archive: Archive, named name: String, own: Set<String>, for point: RestorePoint
  ) throws -> HistoryFiles {
    if Archive.isExplicit(name) {
      return try archive.history(named: name, for: point) { _ in true }
    }
    // Members whose folder is not shared have a history each.
    let selection = name.isEmpty && own.count == 1 ? own.joined() : name
    let selected = try archive.histories(named: selection, for: point)
    if let proved = selected.last(where: { own.contains($0.id.fullName) }) { return proved }
    throw archive.choice(
      "has no \(name.isEmpty ? "" : "such ")history that the members confirm as this cluster's. Another "
        + "cluster's history would overwrite good keys, so it must be named in full",
      among: try archive.histories(named: "", for: .end))
  }

  var revision: Int64 { store.position.revision }

  func keys(withPrefix prefix: Data) throws(CommandFailure) -> any KeySource {
    let cursor = try CommandFailure.translating { try store.keys(withPrefix: Array(prefix)) }
    return Keys(backup: self, cursor: cursor)
  }

  private struct Keys: KeySource {
    let backup: RestoredBackup
    var cursor: RangeCursor

    mutating func nextPage() throws(CommandFailure) -> [Mvccpb_KeyValue]? {
      try CommandFailure.translating {
        try backup.store.nextPage(of: &cursor)?.map { try Mvccpb_KeyValue(serializedBytes: $0) }
      }
    }
  }
}
