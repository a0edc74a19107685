import RaftActor
import Testing

@testable import ApusMember

/// The words of etcd's Raft (raft.go, node.go).
@Test func electionsAreToldInTheWordsThatToolsWaitFor() {
  var news = ElectionLines(member: 0xab)
  func lines(_ role: RaftCore.Role, leader: UInt64, term: UInt64) -> [String] {
    news.lines(for: RaftCore.SoftState(role: role, leader: leader, term: term))
  }
  #expect(lines(.preCandidate, leader: 0, term: 1) == ["ab became pre-candidate at term 1"])
  #expect(lines(.candidate, leader: 0, term: 2) == ["ab became candidate at term 2"])
  #expect(
    lines(.leader, leader: 0xab, term: 2) == [
      "ab became leader at term 2", "raft.node: ab elected leader ab at term 2",
    ])
  #expect(lines(.leader, leader: 0xab, term: 2) == [])
  #expect(
    lines(.follower, leader: 0xc, term: 3) == [
      "ab became follower at term 3", "raft.node: ab changed leader from ab to c at term 3",
    ])
  #expect(
    lines(.follower, leader: 0, term: 3) == ["raft.node: ab lost leader c at term 3"])
}
