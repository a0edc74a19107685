import ApusBase
import RaftActor
import Testing

@testable import ApusDataDirectory

/// Repairs and rejoins of every directory, each followed by freeing space.
@Suite struct RecoveryPlanTests {
  private typealias Content = DirectoryModel.Content

  private static let start = Intent.start(isForced: false, keepsWayBack: false, mayRebuild: true)
  private static let cluster = DirectoryModel.owner.clusterID
  /// Peers that are behind, level, ahead, and of another history.
  private static let peers: [(content: Content, lineage: Lineage)] = [
    Content(index: 8), Content(index: 10), Content(index: 14), Content(isForeign: true, index: 14),
  ].map { ($0, DirectoryModel.lineage(of: $0)) }

  private struct Findings {
    var faults: [String: Survey] = [:]
    var freedCount = 0

    mutating func require(_ holds: Bool, _ fault: String, _ before: DirectoryModel) {
      if !holds, faults[fault] == nil { faults[fault] = before.survey }
    }

    /// Deletes the kept files beside each peer, which must then hold whatever was in them.
    mutating func freeSpace(in directory: DirectoryModel, _ before: DirectoryModel) {
      // Without entry 5, nothing in the files tells the two histories apart. Nor does a foreign
      // store say anything about the other files.
      let knowsHistory = before.store?.index ?? 0 >= 5 || before.files.wal?.base.index == 0
      for (peer, lineage) in peers where !peer.isForeign || knowsHistory && !before.isStoreForeign {
        let end = directory.carryingOut(.freeSpace(lineage, cluster))
        let freed = end.destroyed.dropFirst(directory.destroyed.count)
        freedCount += freed.count
        require(freed.allSatisfy(peer.holds), "frees data that the peer lacks", before)
        require(freed.isEmpty || !before.files.hasDiverged, "frees an outvoted store", before)
      }
    }

    func report() {
      #expect(freedCount > 100)
      for (fault, survey) in faults { Issue.record("\(fault): \(survey)") }
    }
  }

  @Test func everyRepairSurvivesACrashAfterEachStep() {
    var findings = Findings()
    // The standby repairs only beside a whole WAL, and not beside a database of etcd's own.
    for before in DirectoryModel.all
    where before.survey.database?.origin ?? .export == .export && before.files.wal?.shortfall == nil
    {
      guard let wal = before.recovered, before.store != nil else { continue }
      let copy = before.dataCopy
      for (donor, lineage) in Self.peers where !donor.isForeign {
        guard
          let plan = try? StoreReplacement.Plan(lineage, donorTerm: 2, wal: wal, replacing: copy)
        else { continue }
        let snapshot = SnapshotMetadata(index: lineage.index, term: lineage.term)
        let repair = Intent.repair(copy, snapshot, plan.hardState, lineage, Self.cluster)
        let result = Content(index: max(donor.index, wal.lastIndex))
        var crashed = before
        for step in DirectoryPlan(before.survey, repair).steps {
          crashed.apply(step)
          let end = crashed.carryingOut(repair).carryingOut(Self.start)
          findings.require(end.served == result && end.survey.canResumeStore, "another end", before)
          findings.require(end.destroyed.allSatisfy(result.holds), "destroys data", before)
        }
        findings.freeSpace(in: crashed, before)
      }
    }
    findings.report()
  }

  @Test func everyRejoinEmptiesTheDirectoryAndKeepsWhatClientsWrote() {
    var findings = Findings()
    let all = DirectoryModel.all
    // A WAL with only the founding entries lets a rejoin delete files at once.
    var unused = all.filter { $0.files.wal?.isRestored == true }
    for slot in unused.indices { unused[slot].files.wal = DirectoryModel.wal(through: 3) }
    for before in all + unused {
      let end = before.carryingOut(.rejoin(before.dataCopy))
      findings.require(DirectoryPlan(end.survey, Self.start).verdict == .empty, "not empty", before)
      findings.require(end.destroyed.allSatisfy(Content(index: 0).holds), "destroys data", before)
      findings.freeSpace(in: end, before)
    }
    findings.report()
  }
}

extension DirectoryModel {
  fileprivate func carryingOut(_ intent: Intent) -> DirectoryModel {
    DirectoryPlan(survey, intent).steps.reduce(into: self) { $0.apply($1) }
  }
}

extension DirectoryModel.Content {
  /// The founding entries hold no client's write.
  fileprivate func holds(_ other: Self) -> Bool {
    other.index <= 3 && !other.isForeign || other.isForeign == isForeign && other.index <= index
  }
}
