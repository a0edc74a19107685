import ApusBase

/// Why a member does not repair its damage now.
enum RepairObstacle: Error, Equatable, CustomStringConvertible {
  case disabled
  case tooManyAttempts
  case walDamaged
  case noQuorumWithoutMember
  case noDonor
  case donorsDiffer
  case otherHistory
  case waitsFor(MemberID)
  case noSpace(neededBytes: Int64)
  case failed(String)
  /// The other obstacle matters only if the reads never succeed again.
  indirect case unreadable(otherwise: RepairObstacle)

  /// Writes would wait for a member that is further behind, if the quorum needed it.
  private static let lagMax: LogIndex = 5000

  /// What keeps a member that still serves from leaving for a repair. Nil if it may leave.
  ///
  /// - Parameters:
  ///   - voters: all voters. A learner is not among them.
  ///   - peers: the other members.
  static func toLeaving(
    _ member: MemberID, applied: LogIndex, voters: [MemberID], peers: [MemberID: PeerCondition]
  ) -> RepairObstacle? {
    let reports = peers.values.compactMap(\.report).filter { voters.contains($0.id) }
    let serving = voters.count { voter in
      switch peers[voter] {
      case .reported(let report): report.hasLeader && applied <= report.position.index &+ lagMax
      case .unsupported: true
      case .unknown, nil: false
      }
    }
    if serving <= voters.count / 2 { return .noQuorumWithoutMember }
    // Two members that left at once could cost the quorum, so the lower ID goes first.
    let first = reports.filter(\.wantsRepair).map(\.id).min()
    if let first, first < member { return .waitsFor(first) }
    // A higher ID may have asked before this member wanted a repair.
    return reports.filter(\.isLeaving).map(\.id).min().map { .waitsFor($0) }
  }

  /// The figure is rounded up, so that the reason does not change with every write to the cluster.
  static func noSpace(forStoreOf bytes: Int64) -> RepairObstacle {
    .noSpace(neededBytes: ((bytes &* 2) | (64 << 20 - 1)) &+ 1)
  }

  /// Whether it prevents only the copy of a whole store.
  var allowsMending: Bool {
    switch self {
    case .noDonor, .donorsDiffer, .noSpace: true
    default: false
    }
  }

  var description: String {
    switch self {
    case .disabled: "repair is disabled by --repair-attempts=0 or --force-new-cluster"
    case .tooManyAttempts:
      "the member has used up its --repair-attempts for this hour; check its disk and memory"
    case .walDamaged:
      "the WAL is damaged, so the member needs a new ID; replace it (member remove, member add), "
        + "or use --membership=auto"
    case .noQuorumWithoutMember: "the other members would have no quorum during the repair"
    case .noDonor:
      "no reachable member has an intact store and can send it (etcd cannot); start such a member, "
        + "replace this one, or restore a backup"
    case .donorsDiffer: "the other members' hashes differ, and no majority shows which is right"
    case .otherHistory:
      "the other members lack entries that this member has committed. \(Damage.historyAdvice)"
    case .waitsFor(let member): "member \(member.hex) is repaired first"
    case .noSpace(let bytes): "the repair needs \(bytes) bytes of free disk space"
    case .failed(let reason): reason
    case .unreadable(let other):
      "its files cannot be read, but may be intact. Check the device; the member recovers by itself "
        + "when reads succeed. Only if the device has lost the data: \(other)"
    }
  }
}
