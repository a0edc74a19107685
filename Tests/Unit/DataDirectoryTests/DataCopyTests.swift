import ApusBase
import ApusDataDirectory
import RaftActor
import Testing

@Suite struct DataCopyTests {
  private let log = (1...6).map { Entry(term: 2, index: $0, data: $0 == 1 ? [] : [0, UInt8($0)]) }

  /// Its store has entries 1 to 3, and its WAL all six, of which it knows four to be committed.
  private func copy(hasWAL: Bool = true, hasStore: Bool = true) -> DataCopy {
    let owner = WALMetadata(nodeID: 1, clusterID: 9)
    let wal = WALRecovered(
      metadata: owner, hardState: HardState(term: 2, commit: 4), snapshot: SnapshotMetadata(),
      entries: log)
    return DataCopy(
      store: hasStore ? Lineage().following(log, through: 3) : nil, storeOwner: owner, members: [],
      wal: hasWAL ? wal : nil, isWALWhole: hasWAL)
  }

  /// A leader that has continued the log after this entry.
  private func leader(after index: LogIndex, isForced: Bool = false) -> Lineage {
    Lineage().following(log, through: index).following(
      (index + 1...9).map {
        Entry(term: 3, index: $0, kind: isForced ? .configurationChange : .normal, data: [])
      })
  }

  @Test func theLeaderMustHoldWhatIsCommitted() {
    #expect(copy().coverage(by: leader(after: 4), of: 9) == .complete)
    #expect(copy().coverage(by: leader(after: 3), of: 9) == .conflict)
    #expect(copy().coverage(by: leader(after: 6), of: 8) == .conflict)
  }

  @Test func aForcedLeaderMustHoldTheWholeWAL() {
    #expect(copy().coverage(by: leader(after: 5, isForced: true), of: 9) == .conflict)
    #expect(copy().coverage(by: leader(after: 6, isForced: true), of: 9) == .complete)
  }

  @Test func filesAreRedundantOnlyIfNothingInThemIsInDoubt() {
    #expect(copy().isRedundant(beside: leader(after: 6), of: 9))
    #expect(!copy().isRedundant(beside: leader(after: 5), of: 9))
    #expect(copy(hasWAL: false).isRedundant(beside: leader(after: 6), of: 9))
    #expect(!copy(hasWAL: false).isRedundant(beside: leader(after: 6, isForced: true), of: 9))
    #expect(!copy(hasWAL: false, hasStore: false).isRedundant(beside: leader(after: 6), of: 9))
  }

  @Test func filesWithoutAnyWriteAreRedundantBesideAnyCluster() {
    let addition = ConfChange(kind: .addNode, nodeID: 1).encoded()
    let wal = WALRecovered(
      metadata: WALMetadata(nodeID: 1, clusterID: 9), hardState: HardState(term: 1, commit: 2),
      snapshot: SnapshotMetadata(),
      entries: [
        Entry(term: 1, index: 1, kind: .configurationChange, data: addition),
        Entry(term: 1, index: 2),
      ])
    let copy = DataCopy(store: Lineage(), storeOwner: nil, members: [], wal: wal, isWALWhole: true)
    #expect(copy.coverage(by: leader(after: 6), of: 8) == .complete)
    #expect(copy.isRedundant(beside: leader(after: 6), of: 8))
  }
}
