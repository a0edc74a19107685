import Testing

@testable import ApusMember

@Suite struct ServersWithConnectionsTests {
  @Test func theLastIdleServerSaysSoOnce() {
    let busy = ServersWithConnections(3)
    #expect([0, 2, 2, 1, 1].map(busy.isLast) == [false, false, false, true, false])
  }
}
