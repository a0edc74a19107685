import ApusBase
import RaftActor
import Testing

@Suite struct LineageTests {
  /// Appends a leader's empty entry and `count` requests that no other log has.
  private func extend(_ log: [Entry], term: Term, count: Int, _ random: inout SeededGenerator)
    -> [Entry]
  {
    var log = log
    for number in 0...count {
      let data: Bytes = number == 0 ? [] : random.next().bigEndianBytes
      log.append(Entry(term: term, index: LogIndex(log.count + 1), data: data))
    }
    return log
  }

  @Test func aPrefixIsTheLineageOfTheShorterLog() {
    let entries = log(1, 2, 2, 2, 3, 5, 5)
    for last in 0...LogIndex(entries.count + 1) {
      #expect(
        Lineage().following(entries).prefix(through: last)
          == Lineage().following(entries, through: last))
    }
  }

  @Test func aForcedStartConflictsWithAnElectionOfTheSameTerm() {
    var forced = log(1, 2, 3)
    forced[2].kind = .configurationChange
    #expect(Lineage().following(forced).conflicts(with: Lineage().following(log(1, 2, 3, 3))))
  }

  private func grow(_ log: [Entry], _ random: inout SeededGenerator) -> [Entry] {
    (0..<Int.random(in: 0...3, using: &random)).reduce(log) { log, _ in
      extend(
        log, term: (log.last?.term ?? 1) + .random(in: 1...2, using: &random),
        count: .random(in: 0...3, using: &random), &random)
    }
  }

  @Test func lineagesRelateAsTheirLogsDo() {
    var random = SeededGenerator(seed: 1)
    for _ in 0..<3000 {
      let first = grow([], &random)
      let second = grow(Array(first.prefix(.random(in: 0...first.count, using: &random))), &random)
      let expected: Lineage.Coverage =
        second.starts(with: first) ? .complete : first.starts(with: second) ? .behind : .conflict
      #expect(Lineage().following(second).coverage(of: Lineage().following(first)) == expected)

      // A store that was taken over knows only the end of its log, which causes no false alarm.
      guard let start = second.randomElement(using: &random), expected != .conflict else {
        continue
      }
      let partial = Lineage(index: start.index, term: start.term).following(second)
      #expect(!partial.conflicts(with: Lineage().following(first)))
    }
  }

  @Test func aForgottenTermProvesNothing() {
    var random = SeededGenerator(seed: 1)
    let early = extend([], term: 2, count: 1, &random)
    let late = (1...Lineage.termsMax).reduce(early) {
      extend($0, term: Term(2 + $1), count: 1, &random)
    }
    #expect(Lineage().following(late).coverage(of: Lineage().following(early)) == .unknown)
  }

  @Test func aStoredLineageCountsOnlyWhereItsStoreEnds() {
    var random = SeededGenerator(seed: 1)
    let lineage = Lineage().following(extend([], term: 2, count: 3, &random))
    #expect(Lineage(stored: lineage.encoded, index: 4, term: 2) == lineage)
    #expect(Lineage(stored: lineage.encoded, index: 9, term: 2) == Lineage(index: 9, term: 2))
    #expect(Lineage(stored: [1, 2, 3], index: 4, term: 2) == Lineage(index: 4, term: 2))
  }

  @Test(arguments: [
    (Entry(term: 2, index: 2, data: [7]), false), (Entry(term: 3, index: 2, data: [7]), true),
    (Entry(term: 2, index: 2, data: [8]), true),
  ])
  func aFollowerNoticesThatACommittedEntryWasReplaced(sent: Entry, fails: Bool) {
    var core = RaftCore(
      configuration: .init(id: 1), hardState: HardState(term: 2, commit: 2),
      snapshot: SnapshotMetadata(),
      entries: [Entry(term: 2, index: 1), Entry(term: 2, index: 2, data: [7])], applied: 0,
      confState: ConfState(voters: [1, 2, 3]), generator: SeededGenerator(seed: 1))
    core.step(
      Message(kind: .append, to: 1, from: 2, term: 3, logTerm: 2, index: 1, entries: [sent]))
    #expect(core.failure == (fails ? .replacedEntry(2, leader: 2) : nil))
  }
}
