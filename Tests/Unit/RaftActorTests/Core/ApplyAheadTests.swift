import ApusBase
import Testing

@testable import RaftActor

@Suite struct ApplyAheadTests {
  /// The entries that a follower applies before its sync, and after it.
  private func applied(_ entries: [Entry], commit: LogIndex, aheadBytes: Int) -> [[LogIndex]] {
    var core = makeCore(2, members: [1, 2, 3], hardState: HardState(term: 1)) {
      ($0.maxApplyAheadBytes, $0.maxApplyBytes) = (aheadBytes, 1)
    }
    core.step(Message(kind: .append, to: 2, from: 1, term: 1, entries: entries, commit: commit))
    return (0..<2).map { _ in
      var indexes: [LogIndex] = []
      while let effects = core.takeEffects() {
        #expect(effects.sendNow.isEmpty, "an acknowledgement waits for the sync")
        indexes += effects.committed.map(\.index)
      }
      core.persisted(1)
      return indexes
    }
  }

  @Test func committedEntriesAreAppliedBeforeTheSyncUpToALimit() {
    let entries = log(1, 1, 1, 1)
    #expect(applied(entries, commit: 3, aheadBytes: .max) == [[1, 2, 3], []])
    let limit = 2 * RaftLog.bytes(of: entries[0])
    #expect(applied(entries, commit: 4, aheadBytes: limit) == [[1, 2], [3, 4]])
  }

  @Test func aWALThatHangsForLongStopsIt() {
    var core = makeCore(2, members: [1, 2, 3], hardState: HardState(term: 1)) {
      ($0.maxApplyAheadBytes, $0.maxApplyAheadTicks) = (.max, 2)
    }
    for entry in log(1, 1, 1) {
      let last = (index: core.log.lastIndex, term: core.log.lastTerm)
      core.step(
        Message(
          kind: .append, to: 2, from: 1, term: 1, logTerm: last.term, index: last.index,
          entries: [entry], commit: entry.index))
      _ = core.takeEffects()
      core.tick()
    }
    core.step(Message(kind: .readIndexResponse, to: 2, from: 1, term: 1, index: 1, entries: log(1)))
    #expect(core.applying == 2 && core.outReadStates.isEmpty)
    core.persisted(1)
    #expect(take(&core)?.committed.map(\.index) == [3])
  }

  @Test func aMembershipChangeWaitsForTheSync() {
    var entries = log(1, 1, 1)
    entries[1].kind = .configurationChange
    #expect(applied(entries, commit: 3, aheadBytes: .max) == [[1], [2, 3]])
  }

  @Test func onlyAMemberWithTheExtensionsGetsAWideWindow() {
    var group = CoreGroup([1, 2, 3]) {
      $0.maxInflightMessages = 2
      if $0.id != 3 { $0.session = $0.id }
    }
    group.elect(1)
    group.tick(1)
    group.drops = { $0.kind == .appendResponse }
    for _ in 0..<10 {
      _ = group.cores[1]?.propose([[1]])
      group.settle()
    }
    #expect(group.core(1).status.peers.map(\.inflightMessages) == [0, 10, 2])
  }
}
