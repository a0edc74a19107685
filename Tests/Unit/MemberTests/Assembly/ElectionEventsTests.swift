import ApusBase
import ApusDiagnosis
import ApusObservability
import RaftActor
import StoreActor
import Testing

@testable import ApusClientAPI
@testable import ApusMember

private func events(_ notes: [ElectionNote]) -> [ClusterEvent] {
  let list = EventList()
  let members = zip(1..., ["one", "two", "th\nree"]).map {
    MemberRecord(id: $0, peerURLs: [], name: $1)
  }
  var log = EventLog(list, log: .silent(), members: members)
  var elections = ElectionEvents(
    member: 1, tickInterval: .milliseconds(100), electionTimeout: .seconds(1))
  for note in notes { elections.write(note, to: &log) }
  elections.committed(in: 9, &log)
  return list.events(after: 0)
}

@Test func anElectionNamesItsCauseAndItsVoters() throws {
  let found = events([
    .follows(2, 1), .lost(leader: 2, .silent(ticks: 10)), .campaigned(2, isPreVote: false),
    .won(2, voters: [1, 3]),
  ])
  #expect(found.map(\.role) == [.follower, .leaderless, .candidate, .leader, .leader])
  #expect(
    found[3].text == #"leads in term 2, elected by "th\nree", one, after two was silent for 1 s"#)
  #expect(try #require(found[4].pause) >= 1_000_000)
}

@Test func theCampaignsOfAnIsolatedMemberDoNotPushOutTheirCause() {
  let campaigns = [ElectionNote](repeating: .campaigned(3, isPreVote: true), count: 5000)
  #expect(events([.lost(leader: 1, .noQuorum)] + campaigns).map(\.kind) == [.leader, .campaign])
}

@Test func theListOfEventsIsBounded() {
  let found = events((1...5000).map { .follows(2, $0) })
  #expect(found.count == EventList.countMax && found.last?.text == "follows two in term 5000")
}

@Test func aMemberThatWasStalledDoesNotBlameItsLeaderAlone() throws {
  let list = EventList()
  var log = EventLog(list, log: .silent(), members: [])
  var elections = ElectionEvents(
    member: 1, tickInterval: .milliseconds(100), electionTimeout: .seconds(60))
  let now = Instant.now + .seconds(1000)
  for time in [now - .seconds(90), now] { elections.noticeStall(now: time, &log) }
  elections.write(.lost(leader: 2, .silent(ticks: 10)), to: &log)
  let found = list.events(after: 0)
  #expect(found.map(\.kind) == [.stall, .leader] && found.first?.pause == 90_000_000)
  #expect(found.last?.text.contains("because 1 did not run for") == true)
}
