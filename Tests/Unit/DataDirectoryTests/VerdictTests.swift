import ApusBase
import ApusConfiguration
import RaftActor
import Testing

@testable import ApusDataDirectory

@Suite struct VerdictTests {
  private static let owner = WALMetadata(nodeID: 1, clusterID: 9)

  /// A healthy member whose store has applied 8 of 10 entries.
  private var survey = Survey(
    store: .init(index: 8, term: 2, tie: WALTie(owner: owner, run: 77), members: [1, 2, 3]),
    wal: .init(
      owner: owner, hardState: HardState(term: 2, vote: 1, commit: 10),
      terms: [1, 1, 1, 2, 2, 2, 2, 2, 2, 2], runs: [76, 77], firstMembers: [1, 2, 3]))

  private func verdict(_ change: (inout Survey) -> Void) -> Verdict {
    var survey = survey
    change(&survey)
    survey.etcdWAL = survey.wal
    let verdict = Verdict(survey, mayRebuild: true)
    let advice = verdict.problem(survey, MemberDirectory("/none"))?.lowercased() ?? ""
    #expect(!advice.contains("delete") && !advice.contains("remove /"))
    if case .refused = verdict { #expect(!advice.isEmpty && !advice.contains("--force")) }
    return verdict
  }

  private func isForeign(_ change: (inout Survey) -> Void) -> Bool {
    if case .refused(.foreignWAL) = verdict(change) { true } else { false }
  }

  private static func restoreWAL(_ survey: inout Survey) {
    survey.wal = .init(
      owner: owner, hardState: HardState(term: 1, vote: 0, commit: 3),
      base: SnapshotMetadata(index: 3, term: 1), newestSnapshot: 3, firstMembers: [1, 2, 3])
  }

  private static func purgeWAL(_ survey: inout Survey) {
    survey.wal = .init(
      owner: owner, hardState: HardState(term: 2, vote: 0, commit: 50),
      base: SnapshotMetadata(index: 50, term: 2), newestSnapshot: 50, runs: [78])
  }

  @Test func ordinaryDirectories() {
    #expect(verdict { _ in } == .own)
    #expect(verdict { $0.store?.tie = nil } == .own)
    #expect(verdict { $0.store = .init() } == .own)
    #expect(verdict { $0 = Survey() } == .empty)
    #expect(verdict { $0 = Survey(store: .init()) } == .empty)
    #expect(verdict { ($0.store, $0.database) = (nil, .init(index: 7)) } == .etcd)
  }

  @Test func missingPartsAreRefused() {
    #expect(verdict { $0.wal = nil } == .refused(.walMissing))
    #expect(verdict { $0.store = nil } == .refused(.storeMissing))
    #expect(
      verdict { $0 = Survey(database: .init(index: 7)) } == .refused(.etcdStoreWithoutWAL))
    #expect(
      verdict { ($0.store, $0.hasUnfinishedRestore) = (nil, true) } == .refused(.interruptedRestore)
    )
    #expect(
      verdict { ($0.store, $0.database) = (nil, .init(index: 11)) } == .refused(.etcdStoreMismatch))
  }

  @Test func aTiedStoreRecognisesAnotherWAL() {
    #expect(isForeign { $0.wal?.owner.nodeID = 2 })
    #expect(isForeign { $0.wal?.owner.clusterID = 8 })
    #expect(isForeign { $0.wal?.runs = [76, 99] })
    #expect(isForeign { $0.store?.term = 3 })
    #expect(isForeign(Self.restoreWAL))
  }

  @Test func aStoreWithoutATieIsCheckedByTermAndMembers() {
    let changes: [(inout Survey) -> Void] = [
      { $0.store?.term = 3 }, { $0.store?.members = [4, 5] }, Self.restoreWAL,
    ]
    for change in changes {
      #expect(
        isForeign {
          $0.store?.tie = nil
          change(&$0)
        })
    }
  }

  @Test func anOldStoreNeedsTheEntriesAfterItOrAReceivedSnapshot() {
    #expect(verdict(Self.purgeWAL) == .refused(.gap))
    let received = verdict {
      Self.purgeWAL(&$0)
      $0.wal?.hasReceivedSnapshot = true
    }
    #expect(received == .own)
  }

  @Test func aCopyOfARunningMemberIsIncomplete() {
    #expect(verdict { $0.store?.index = 11 } == .incompleteCopy(isStoreAhead: true))
    #expect(
      verdict { $0.wal?.shortfall = .endsEarly(file: "f", reason: "r") }
        == .incompleteCopy(isStoreAhead: false))
    let replacedTail = verdict {
      $0.wal?.hardState.commit = 6
      $0.store?.term = 3
    }
    #expect(replacedTail == .incompleteCopy(isStoreAhead: true))
  }

  @Test func etcdsFilesCopiedOverATiedStoreWin() {
    #expect(
      verdict {
        $0.database = .init(index: 10)
        $0.wal?.runs = []
      } == .etcd)
    #expect(
      verdict {
        $0.database = .init(index: 3)
        Self.restoreWAL(&$0)
      } == .etcd)
  }

  @Test func aRestoredStoreIsContinuedOnlyByTheWALOfItsRestore() {
    func restored(_ change: (inout Survey) -> Void) -> Verdict {
      verdict {
        ($0.store, $0.database) = (nil, .init(index: 3, hasFoundingSnapshot: true))
        $0.wal?.runs = []
        change(&$0)
      }
    }
    #expect(restored { $0.database?.index = 5 } == .refused(.walPredatesRestore))
    #expect(restored { $0.database = .init(index: 3) } == .refused(.walPredatesRestore))
    #expect(restored { $0.database = .init(index: 3, hasKeys: false) } == .etcd)
    #expect(restored { $0.store = .init() } == .refused(.twoStores))
    for runs: Set<RunID> in [[], [77]] {
      let continued = restored {
        Self.restoreWAL(&$0)
        $0.wal?.terms = [2, 2]
        $0.wal?.runs = runs
      }
      #expect(continued == (runs.isEmpty ? .etcd : .refused(.walPredatesRestore)))
    }
  }

  @Test func theImportOfARestoredDatabaseCountsOnlyOnceThatFileIsGone() {
    func imported(_ change: (inout Survey) -> Void) -> Verdict {
      verdict {
        Self.restoreWAL(&$0)
        $0.store = .init(index: 3, term: 1, members: [1, 2, 3])
        $0.database = .init(index: 3, hasFoundingSnapshot: true, comparison: .agrees)
        change(&$0)
      }
    }
    #expect(imported { _ in } == .etcd)
    let continued = imported {
      $0.database = .init(index: 5)
      $0.wal?.terms = [2, 2]
    }
    #expect(continued == .etcd)
    #expect(imported { $0.database = nil } == .own)
    #expect(imported { $0.database = .init(index: 0, hasKeys: false) } == .own)
    #expect(imported { $0.database?.comparison = .contradicts } == .etcd)
    #expect(imported { $0.database = .init(index: 5) } == .refused(.twoStores))
    #expect(imported { $0.store?.members = [4] } == .refused(.twoStores))
  }

  @Test func aFrozenStoreOfEtcdIsALeftover() {
    #expect(
      verdict {
        $0.store?.tie = nil
        $0.database = .init(index: 5, comparison: .agrees)
      } == .own)
    #expect(verdict { $0.database = .init(index: 0, hasKeys: false) } == .own)
    #expect(verdict { $0.database = .init(index: 10) } == .own)
  }

  @Test func twoStoresAreRefusedUnlessOneIsProvedObsolete() {
    #expect(verdict { $0.database = .init(index: 3) } == .refused(.twoStores))
    let changes: [(inout Survey) -> Void] = [
      { $0.database?.comparison = .contradicts }, { $0.database?.index = 10 },
      { $0.wal?.isSpliced = true },
      Self.restoreWAL,
    ]
    for change in changes {
      let untied = verdict {
        $0.store?.tie = nil
        $0.database = .init(index: 3, comparison: .agrees)
        change(&$0)
      }
      #expect(untied == .refused(.twoStores))
    }
  }

  @Test(arguments: [nil, UInt64.max]) func aTieSurvivesEncoding(origin: UInt64?) {
    let tie = WALTie(owner: Self.owner, run: 1 << 63, origin: origin)
    #expect(WALTie(decoding: tie.encoded) == tie)
  }
}
