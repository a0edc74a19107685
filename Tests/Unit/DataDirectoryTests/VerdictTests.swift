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
    #expect(imported { $0.database?.origin = .export } == .own)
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

  @Test func aDatabaseIsContinuedOnlyIfItIsIntactAndWithinOneWAL() {
    func alone(_ change: (inout Survey) -> Void) -> Verdict {
      verdict {
        ($0.store, $0.database) = (nil, .init(index: 10))
        change(&$0)
      }
    }
    #expect(alone { _ in } == .etcd)
    #expect(alone { $0.database?.damage = "a bad page" } == .refused(.etcdStoreUnreadable))
    #expect(alone { $0.database?.refusal = "too new" } == .refused(.databaseUnsupported))
    #expect(alone { $0.wal?.isSpliced = true } == .refused(.etcdStoreMismatch))
    #expect(alone { $0.database?.hasFoundingSnapshot = true } == .etcd, "nothing is replayed")
  }

  @Test func aDamagedDatabaseThatEtcdHasContinuedYieldsOnlyToASoundStore() {
    var refuted = survey
    (refuted.etcdWAL, refuted.isMaintained) = (survey.wal, true)
    refuted.database = .init(index: 10, origin: .continued, comparison: .lacks)
    #expect(refuted.isDatabaseRefuted && Verdict(refuted, mayRebuild: true) == .own)
    let changes: [(inout Survey) -> Void] = [
      { $0.database?.comparison = .unknown }, { $0.database?.hasMisledClients = true },
      { $0.database?.refusal = "too new" }, { $0.store?.tie = nil },
      { $0.store?.hasLostRecords = true }, { $0.hasDiverged = true },
    ]
    for change in changes {
      var survey = refuted
      change(&survey)
      #expect(!survey.isDatabaseRefuted && Verdict(survey, mayRebuild: true) != .own)
    }
    for origin in Survey.Database.Origin.allCases where origin != .continued {
      refuted.database?.origin = origin
      #expect(!refuted.isDatabaseRefuted)
    }
  }

  @Test func aDatabaseIsALeftoverOnlyIfItCannotHoldMore() {
    #expect(verdict { $0.database = .init(index: 5, origin: .export) } == .own)
    #expect(verdict { $0.database = .init(damage: "a bad page") } == .own)
    #expect(verdict { ($0.store, $0.database) = (.init(), .init(hasKeys: false)) } == .own)
    let changes: [(inout Survey) -> Void] = [
      { $0.database?.index = 11 }, { $0.wal?.isSpliced = true },
      { $0.store = .init(index: 11, term: 2, members: [1, 2, 3]) },
    ]
    for change in changes {
      let doubtful = verdict {
        $0.database = .init(index: 10)
        change(&$0)
      }
      #expect(doubtful == .refused(.twoStores))
    }
  }

  @Test func withoutAWALToolsReadTheNewerBase() {
    func readsDatabase(_ refusal: Verdict.Refusal = .walMissing, _ change: (inout Survey) -> Void)
      -> Bool
    {
      var survey = Survey(store: self.survey.store, database: .init(index: 8, origin: .continued))
      change(&survey)
      return Verdict.refused(refusal).choosesDatabase(survey)
    }
    #expect(!readsDatabase { _ in })
    #expect(!readsDatabase { $0.database = .init(index: 9) })
    #expect(readsDatabase { $0.database?.index = 9 })
    #expect(readsDatabase { ($0.store, $0.database) = (.init(), .init(index: 3)) })
    #expect(readsDatabase(.databaseUnsupported) { _ in })
  }

  @Test(arguments: [nil, UInt64.max]) func aTieSurvivesEncoding(origin: UInt64?) {
    let tie = WALTie(owner: Self.owner, run: 1 << 63, origin: origin)
    #expect(WALTie(decoding: Bytes(tie.encoded.prefix(16))) == nil)
    #expect(WALTie(decoding: tie.encoded) == tie)
  }
}
