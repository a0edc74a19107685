import ApusBase
import ApusTestSupport
import Testing

@testable import ApusLauncher

private let plain = Palette(isEnabled: false)
private let coloured = Palette(isEnabled: true)

private func row(_ name: String, _ state: String = "running", _ role: MemberRole? = .follower)
  -> MemberRow
{
  let runs = state == "running"
  return MemberRow(
    report: MemberReport(
      name: name, pid: runs ? 4711 : nil, state: state, role: .unknown,
      uptimeSeconds: runs ? 75 : nil,
      restarts: 1, clientURL: "http://127.0.0.1:2379", peerURL: "", dataPath: ""),
    role: runs ? role : nil, term: runs ? 7 : nil, writesPerSecond: runs ? 1234.4 : nil,
    behind: runs ? 0 : nil)
}

private let view = ClusterView(
  title: "3 members, m1 leads in term 7",
  rows: [row("m1", "running", .leader), row("m2"), row("m3", "killed")],
  writes: [0, 700, 1400], hint: "Ctrl-C stops the cluster")

private func lines(_ rows: Int, _ columns: Int, log: Int = 50, _ palette: Palette = plain)
  -> [String]
{
  view.lines(
    rows: rows, columns: columns, log: (0..<log).map { "line \($0)" }, palette: palette)
}

@Test func theViewHasMembersAboveTheLastLines() {
  #expect(
    lines(12, 79) == [
      "3 members, m1 leads in term 7",
      "writes 1,400/s   ▅█",
      "NAME  STATE    ROLE      TERM  WRITES/S  BEHIND  UPTIME  RESTARTS",
      "m1    running  leader    7     1,234     0       1m15s   1",
      "m2    running  follower  7     1,234     0       1m15s   1",
      "m3    killed   -         -     -         -       -       1",
      "", "line 46", "line 47", "line 48", "line 49", "Ctrl-C stops the cluster",
    ])
}

@Test func aShortLogLeavesTheHintAtTheBottom() {
  let shown = lines(14, 79, log: 1)
  #expect(shown.count == 14)
  #expect(shown[7] == "line 0" && shown[8] == "" && shown[13] == "Ctrl-C stops the cluster")
}

@Test(arguments: 1...30, [1, 2, 10, 30, 40, 79, 200])
func anyWindowIsFilledAndNeverExceeded(_ rows: Int, _ columns: Int) {
  for palette in [plain, coloured] {
    for log in [0, 1, 100] {
      let shown = lines(rows, columns, log: log, palette)
      #expect(shown.count == rows)
      for line in shown {
        // What is left without colours fits.
        let text = line.replacing(/\u{1b}\[[0-9;]*m/, with: "")
        #expect(TerminalText.width(text) <= columns, "\(rows)x\(columns): \(line)")
      }
    }
  }
}

@Test func inASmallWindowMembersStayLongest() {
  #expect(lines(4, 30)[1].hasPrefix("m1    running  leader    7"))
  #expect(lines(2, 79).count == 2)
  #expect(lines(6, 79).suffix(2) == ["", "line 49"])
}

@Test(arguments: [
  ("short", 10, "short"), ("0123456789", 10, "0123456789"), ("0123456789a", 10, "012345678…"),
  ("\u{1b}[1mbold text\u{1b}[0m", 5, "\u{1b}[1mbold…\u{1b}[0m"), ("漢字漢字", 5, "漢字…"),
  ("漢字漢字", 4, "漢…"), ("e\u{301}e\u{301}", 2, "e\u{301}e\u{301}"), ("x", 0, ""),
])
func linesAreCutByWidth(_ line: String, _ columns: Int, _ expected: String) {
  #expect(TerminalText.cut(line, to: columns) == expected)
}

@Test func nothingWrittenIsAGapInTheBars() {
  #expect(Sparkline.text([0, 1, 4, 8]) == " ▂▅█")
  #expect(Sparkline.text([0, 0]) == "  ")
}

@Test func ratesDoNotReachAcrossTheEndOfAProcess() {
  func answer(_ revision: Int64, leads: Bool = false) -> MemberAnswer {
    MemberAnswer(
      role: leads ? .leader : .follower, term: 3, revision: revision, index: UInt64(revision) + 5,
      appliedIndex: UInt64(revision))
  }
  var watch = MemberWatch()
  watch.add(answer(100, leads: true), of: 0, run: 1, at: 1_000_000_000)
  watch.add(answer(50), of: 1, run: 1, at: 1_000_000_000)
  watch.endRound()
  watch.add(answer(300, leads: true), of: 0, run: 1, at: 1_500_000_000)
  watch.add(answer(90), of: 1, run: 2, at: 1_500_000_000)
  watch.endRound()
  #expect(watch.writes == [0, 400])
  #expect(watch.leader?.member == 0 && watch.leader?.term == 3)
  let second = watch.row(row("m2").report, of: 1, run: 2)
  #expect(second.writesPerSecond == nil && second.behind == 215)
  watch.add(nil, of: 0, run: 1, at: 2_000_000_000)
  #expect(watch.leader == nil)
  // What an earlier process has said does not count.
  #expect(watch.row(row("m2").report, of: 1, run: 3).term == nil)
}
