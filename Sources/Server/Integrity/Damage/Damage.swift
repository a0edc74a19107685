import ApusBase
package import ApusConfiguration
import ApusDataDirectory
package import ApusObservability
package import ApusStorage
import RaftActor
import StoreActor

/// Why a member has left service for the standby.
package struct Damage: Error, Codable, Equatable {
  package enum Kind: String, Codable, Sendable {
    /// The store cannot apply entries as its peers do.
    case store
    /// Only values are damaged. The member can resume service if the repair fails.
    case values
    /// Files of the store are missing or too short. If the repair fails, the member exits, because
    /// an operator may be able to put them back.
    case missingFiles
    /// The member may have lost a vote or an entry that it has acknowledged.
    case wal
    /// The files are intact, but the cluster has committed other entries. Only a person can choose.
    case history
  }

  static let divergence = Damage(
    kind: .store,
    reason: "the store's hash differs from the majority's. If no intact member is left, start "
      + "this one with --repair-attempts=0 to use its data as it is")

  package static let historyAdvice =
    "Members have returned from an empty or older disk, a restore or a forced start, and each side "
    + "may hold writes that the other lacks. Keep all data directories, and see "
    + "docs/operate/disaster-recovery.md#members-have-different-histories"

  package static let otherHistory = Damage(
    kind: .history,
    reason: "a quorum that counts this member has committed other entries. \(historyAdvice)")

  package let kind: Kind
  package let reason: String

  package init(kind: Kind, reason: String) {
    self.kind = kind
    self.reason = reason
  }

  /// The standby is a new process, which gets only the kind and the reason.
  var isReadError: Bool { kind == .store && reason.contains(BackendError.unreadableText) }

  /// Completes "the ..." in the server log.
  package var summary: String {
    switch kind {
    case .history: "history differs from the leader's"
    case .wal: "WAL is damaged"
    case .store, .values, .missingFiles: "store is damaged"
    }
  }
}

extension Damage {
  /// - Precondition: `error.isLoss`.
  package init(_ error: BackendError) {
    self.init(kind: error.isDamage ? .store : .missingFiles, reason: "\(error)")
  }

  /// The damage behind an error at the start; nil if the member should exit instead.
  package init?(atStart error: any Error, _ configuration: MemberConfiguration) {
    guard !configuration.forceNewCluster else { return nil }
    let mayRepair = configuration.repairAttemptsPerHour > 0
    let hasLostWAL = (error as? StorageError)?.isLoss ?? (error as? WALError)?.isLoss ?? false
    switch error {
    case let damage as Damage: self = damage
    case let error as BackendError where error.isDamage || error.isLoss && mayRepair:
      self.init(error)
    case let error as WALError where error.isUnreadable: self.init(kind: .wal, reason: "\(error)")
    case _ where hasLostWAL && mayRepair && configuration.membership == .auto:
      self.init(kind: .wal, reason: "\(error)")
    default: return nil
    }
  }

  /// - Throws: ``divergence`` if an earlier run has found it and the repair is still due.
  package static func requireNoDivergence(_ configuration: MemberConfiguration, log: EtcdLogger)
    throws
  {
    let store = StoreReplacement(configuration.directory)
    guard try store.hasDiverged else { return }
    if configuration.repairAttemptsPerHour > 0 {
      _ = try? configuration.directory.carryOut(.keepEtcdOut, log: log)
      throw divergence
    }
    // The data is now the new cluster's only truth.
    if configuration.forceNewCluster { try store.clearDivergence() }
  }
}
