import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct HealthPagesTests {
  /// The member has answered a read that needs a quorum.
  private func confirmRead(_ server: TestServer) throws {
    server.confirm(try #require(server.takeReadIndexes().first))
    try server.answer(
      try #require(server.takeReads().first).read.id, Etcdserverpb_RangeResponse())
  }

  @Test func healthAsksAQuorum() throws {
    let server = try TestServer()
    let browser = server.request("/health")
    #expect(browser.status == nil)
    try confirmRead(server)
    #expect(browser.status == 200)
    #expect(browser.text == #"{"health":"true","reason":""}"#)
  }

  @Test func healthTellsOfAlarmsUnlessTheyAreExcluded() throws {
    let server = try TestServer()
    server.member.storeStatus.alarms = [AlarmSet.Alarm(member: 1, kind: .nospace)]
    let browser = server.request("/health")
    #expect(browser.status == 503)
    #expect(browser.text.hasPrefix(#"{"health":"false","reason":"ALARM NOSPACE"}"#))
    #expect(server.request("/health?exclude=NOSPACE").status == nil)
  }

  @Test func healthNeedsALeaderUnlessItIsSerializable() throws {
    let server = try TestServer()
    server.receive(.softState(RaftCore.SoftState(role: .follower, leader: 0, term: 3)))
    #expect(server.request("/health").text.contains("RAFT NO LEADER"))
    let browser = server.request("/health?serializable=true")
    try server.answer(
      try #require(server.takeReads().first).read.id, Etcdserverpb_RangeResponse())
    #expect(browser.status == 200)
  }

  @Test func readinessListsWhatFailed() throws {
    let server = try TestServer()
    server.member.storeStatus.alarms = [AlarmSet.Alarm(member: 1, kind: .corrupt)]
    let browser = server.request("/readyz?verbose&exclude=serializable_read")
    try confirmRead(server)
    #expect(browser.status == 503)
    #expect(
      browser.text.hasPrefix(
        """
        [-]data_corruption failed: alarm activated: CORRUPT
        [+]linearizable_read ok
        [+]non_learner ok

        """))
  }
}
