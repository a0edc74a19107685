import ApusBase
import ApusPeerTransport
import RaftActor
import Testing

@testable import ApusAutopilot
@testable import ApusIntegrity

@Test func reportsHaveTheFlagsThatThePreviousReleaseReads() {
  let history = HistoryReport(
    owner: WALMetadata(nodeID: 1, clusterID: 7), leader: 1, lineage: Lineage(), sizeBytes: 0)
  let pilot = PilotReport(
    id: 1, leader: 1, isAutomatic: true, isLeaving: false, priority: 1, canLead: true, listed: [],
    refusals: [:], delays: [:], hasSpace: true)
  let applicant = ApplicantReport(
    address: MemberAddress(name: "m1", peerURLs: []), id: 1, isLeaving: false, founders: [],
    clusterToken: "", refusesToFound: false, cluster: nil)
  for (json, flag) in [
    (history.peerJSON, "stampsLocks"), (pilot.peerJSON, "acceptsExtraLearner"),
    (applicant.peerJSON, "defersToVoters"),
  ] {
    #expect(String(decoding: json, as: UTF8.self).contains("\"\(flag)\":true"))
  }
}
