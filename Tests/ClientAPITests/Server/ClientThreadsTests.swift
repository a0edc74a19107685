import ApusBase
import Testing

@testable import ApusClientAPI

@Suite struct ClientThreadsTests {
  private func servers(_ threads: ClientThreads) -> Set<Int> {
    Set((0..<16).map { _ in threads.nextServer() })
  }

  @Test func theMachineBoundsTheThreads() {
    let counts = [1, 3, 4, 8, 64].map { ClientThreads(wanted: 0, processors: $0).extraCount }
    #expect(counts == [0, 0, 2, 4, 7])
  }

  @Test func aNumberThatIsGivenHolds() {
    for (wanted, expected) in [(1, [0]), (3, [1, 2, 3])] as [(Int, Set<Int>)] {
      let threads = ClientThreads(wanted: wanted, processors: 16)
      _ = threads.report(share: 1, of: 0, now: .zero)
      _ = threads.report(share: 0, of: 0, now: .zero + ClientThreads.calmTime)
      #expect(servers(threads) == expected)
    }
  }

  @Test func threadsComeWithLoadAndGoAfterIt() {
    let threads = ClientThreads(wanted: 0, processors: 6)
    func report(_ share: Double, of server: Int, after time: Duration = .zero) -> Set<Int> {
      _ = threads.report(share: share, of: server, now: Instant.zero + time)
      return servers(threads)
    }
    #expect(report(0.5, of: 0) == [0] && threads.usedCount == 1)
    #expect(report(0.9, of: 0) == [1, 2])
    #expect(report(0.9, of: 0) == [1, 2], "further ones would take nothing off Raft's")
    #expect(report(0.9, of: 1) == [1, 2, 3] && report(0.9, of: 1) == [1, 2, 3])
    _ = report(0.4, of: 0)
    #expect(report(0.4, of: 1, after: .seconds(700)) == [1, 2, 3], "too much for one")
    #expect(report(0.1, of: 1, after: .seconds(1299)) == [1, 2, 3])
    #expect(report(0.1, of: 1, after: .seconds(1300)) == [0])
    #expect(threads.usedCount == 4, "their clients may still be there")
  }
}
