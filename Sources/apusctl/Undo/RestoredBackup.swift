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
  /// Owns the directory of the store.
  private let source: BackupSource
  private let store: RestoredStore

  init(
    url: String, at point: RestorePoint, for cluster: ClusterID, _ call: Invocation
  ) throws(CommandFailure) {
    source = try BackupSource(url: url, call)
    let history = try source.history(for: point, preferring: cluster)
    store = try source.replay(history) { try $0.restore(to: point) }
    call.console.printError("Using \(store.position.text) of history \(store.history.fullName).")
    if store.history.cluster != cluster {
      call.console.printError(
        "Warning: that history is not of this cluster, whose ID is \(cluster.paddedHex).", .bad)
    }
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
