import ApusBase
import Testing

@testable import ApusDataDirectory
@testable import RaftActor

@Suite struct StoreReplacementTests {
  /// It begins after entry 10, and has entries 11 and 12 of term 3, and 13 of term 4.
  private let wal = WALRecovered(
    metadata: WALMetadata(nodeID: 1, clusterID: 9),
    hardState: HardState(term: 4, vote: 2, commit: 12),
    snapshot: SnapshotMetadata(index: 10, term: 3),
    entries: [(11, 3), (12, 3), (13, 4)].map { Entry(term: $1, index: $0, data: []) })

  private func state(index: LogIndex, term: Term, donorTerm: Term) -> HardState? {
    try? StoreReplacement.Plan(
      Lineage(index: index, term: term), donorTerm: donorTerm, wal: wal,
      replacing: DataCopy(store: nil, storeOwner: nil, members: [], wal: wal, isWALWhole: true)
    ).hardState
  }

  @Test func aDonorThatIsBehindChangesNothing() {
    #expect(state(index: 11, term: 3, donorTerm: 3) == wal.hardState)
  }

  @Test func aNewerTermReplacesOnlyEntriesThatAreNotCommitted() {
    #expect(state(index: 12, term: 5, donorTerm: 5) == nil)
    #expect(state(index: 13, term: 5, donorTerm: 5) == HardState(term: 5, vote: 0, commit: 13))
  }

  @Test func theVoteIsKeptWithinItsTerm() {
    #expect(state(index: 20, term: 4, donorTerm: 4) == HardState(term: 4, vote: 2, commit: 20))
  }

  @Test func theTermRisesToTheDonorsAndNotOnlyToTheSnapshots() {
    #expect(state(index: 20, term: 4, donorTerm: 6) == HardState(term: 6, vote: 0, commit: 20))
  }

  @Test func aSnapshotThatLeavesAGapOrWouldVoidEntriesIsRefused() {
    #expect(state(index: 9, term: 3, donorTerm: 4) == nil)
    #expect(state(index: 12, term: 0, donorTerm: 4) == nil)
    #expect(state(index: 20, term: 3, donorTerm: 4) == nil)
  }
}
