import ApusBase
import ApusHTTP
import Testing

@testable import ApusClientAPI

@Suite struct HTTPRouterTests {
  @Test func versionIsThatOfTheCluster() throws {
    let browser = try TestServer().request("/version")
    #expect(browser.status == 200)
    #expect(browser.text.contains(#""etcdcluster":"3.7.0""#))
  }

  @Test func metricsAddressesServeNothingElse() throws {
    let server = try TestServer()
    let metrics = server.request("/metrics", onMetricsAddress: true)
    server.finishWorkAside()
    #expect(metrics.status == 200)
    #expect(metrics.text.contains("etcd_server_has_leader 1\n"))
    #expect(server.request("/version", onMetricsAddress: true).status == 404)
  }

  @Test func pathsAreCleanedAsInGo() throws {
    let browser = try TestServer().request("/v3//../version?x=1&y")
    #expect(browser.status == 301)
    #expect(browser.header("Location") == "/version?x=1&y")
    #expect(try TestServer().request("/nothing").status == 404)
  }

  @Test func unknownHostsAreRefused() throws {
    let server = try TestServer { $0.http.hosts = ["a.example"] }
    #expect(
      server.request("/version", headers: [HTTPField("Host", "b.example:2379")]).status == 421)
    #expect(
      server.request("/version", headers: [HTTPField("Host", "a.example:2379")]).status == 200)
  }

  @Test func pagesAreForReading() throws {
    let browser = try TestServer().request("POST", "/version")
    #expect(browser.status == 405)
    #expect(browser.header("Allow") == "GET")
  }
}
