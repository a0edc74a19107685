import Testing

@testable import ApusClientAPI

@Suite struct ClientThreadsTests {
  @Test func halfOfTheProcessorsServeClients() {
    let counts = [1, 3, 4, 8, 64].map { ClientThreads(wanted: 0, processors: $0).extraCount }
    #expect(counts == [0, 0, 2, 4, 7])
  }

  @Test(arguments: [(0, [1, 2, 3, 1]), (1, [0, 0, 0, 0]), (2, [1, 2, 1, 2])])
  func connectionsAreSpreadFromTheStart(wanted: Int, servers: [Int]) {
    let threads = ClientThreads(wanted: wanted, processors: 6)
    #expect(servers.map { _ in threads.nextServer() } == servers)
  }
}
