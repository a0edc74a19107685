import ApusBase
import ApusHTTP
import Testing

@testable import ApusClientAPI
@testable import ApusWebAPI
@testable import StoreActor

@Suite struct MetricsPageTests {
  @Test func readersShareATextThatIsNoOlderThanTheirRequests() throws {
    let server = try TestServer()
    let first = server.request("/metrics")
    server.member.storeStatus.revision = 8
    let others = (0...MetricsPage.readersPerText).map { _ in server.request("/metrics") }
    func answered() -> Int { ([first] + others).count { $0.status == 200 } }
    #expect(answered() == 0)
    for count in [1, others.count, others.count + 1] {
      server.finishWorkAside()
      #expect(answered() == count)
    }
    #expect(first.text.contains("etcd_debugging_mvcc_current_revision 7\n"))
    #expect(others.allSatisfy { $0.text.contains("etcd_debugging_mvcc_current_revision 8\n") })
  }

  @Test func onlyWhoAsksGetsGzip() throws {
    let server = try TestServer()
    let readers = ["identity", "identity", "gzip"].map {
      server.request("/metrics", headers: [HTTPField("accept-encoding", $0)])
    }
    for _ in 0..<2 { server.finishWorkAside() }
    #expect(readers.map { $0.header("Content-Encoding") } == [nil, nil, "gzip"])
    #expect(readers.map { $0.text.hasPrefix("# HELP") } == [true, true, false])
  }
}
