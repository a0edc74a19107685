import ApusBase
import ApusHTTP
import StoreActor
import Testing

@testable import ApusClientAPI

/// The page's figures become those of `apusctl doctor`; what is wrong with them is tested there.
@Suite struct CheckupPageTests {
  private func judge(_ figures: String) throws -> TestBrowser {
    let server = try TestServer()
    let browser = server.request(
      "POST", "/ui/judgement", headers: [UIPagesTests.json], body: figures)
    _ = server.member.takeRaftInputs()
    server.takeAnswers()
    return browser
  }

  private func outcome(_ check: String, in browser: TestBrowser) throws -> JSONValue {
    let checks = try #require(JSONValue(parsing: browser.text)?["checks"]?.elements)
    return try #require(checks.first { $0["check"]?.text == check })
  }

  private static let figures = #"""
    {"time": 2000000000.5, "window": 3.0,
     "space": {"view": "largest", "rows": [], "total": {"keys": 1},
               "largest_value": {"key": "L2JpZw==", "bytes": 1400000}},
     "writes": [{"view": "writes", "rows": [{"name": "YQ==", "writes": 1}], "total": {"writes": 2}}],
     "members": [
       {"id": "1", "name": "m1", "endpoint": "http://a:1", "isLearner": false, "answerTime": 0.002,
        "status": {"version": "3.7.1", "leader": "1", "raftTerm": "5", "raftIndex": "90000",
          "errors": ["memberID:2 alarm:NOSPACE "],
          "raftAppliedIndex": "90000", "dbSize": "4096", "dbSizeInUse": "4096", "header": {"revision": "8"}},
        "date": "Wed, 18 May 2033 03:33:20 GMT", "sent": 2000000000.4, "received": 2000000000.5,
        "earlier": "etcd_server_slow_apply_total 1\n", "metrics": "# x\netcd_server_slow_apply_total 3\n"},
       {"id": "2", "name": "m2", "endpoint": "http://b:1", "isLearner": false, "answerTime": 0.002,
        "status": {"version": "3.7.1", "leader": "1", "raftTerm": "5", "raftIndex": "90000",
          "raftAppliedIndex": "70000", "dbSize": "4096", "dbSizeInUse": "4096", "header": {"revision": "8"}},
        "metricsFailure": "no way"},
       {"id": "4", "name": "m4", "endpoint": "http://d:1", "failure": "not relayed", "isOpaque": true},
       {"id": "18446744073709551615", "name": "m3", "endpoint": "http://c:1", "failure": "no answer"}]}
    """#

  @Test(arguments: [
    ("members", "m3 (http://c:1) does not answer: no answer"),
    ("alarms", "NOSPACE is raised by m2"), ("lag", "m2 is 20,000 entries behind"),
    ("load", "m1 took more than 100 ms for each of 2 requests"),
    ("values", #"the value of "/big" is 1.4 MB"#),
  ])
  func findingsNameTheirFigures(check: String, finding: String) throws {
    let findings = try outcome(check, in: judge(Self.figures))["findings"]?.elements ?? []
    #expect(findings.contains { $0["finding"]?.text?.contains(finding) ?? false })
  }

  @Test func clocksAreReadAndCertificatesAreNot() throws {
    let browser = try judge(Self.figures)
    #expect(try outcome("clocks", in: browser)["seen"]?.text?.contains("1 member") ?? false)
    #expect(try outcome("certificates", in: browser)["state"]?.text == "unseen")
  }

  @Test func aMemberThatDoesNotReportIsNotLost() throws {
    let members = try outcome("members", in: judge(Self.figures))
    #expect(members["findings"]?.elements?.count == 1)
    #expect(members["seen"]?.text?.hasPrefix("3 of 4 answer") ?? false)
  }

  @Test(arguments: ["", "{", "{}", "[1]", #"{"members": 3, "time": 1, "window": 1}"#])
  func whatIsNoClusterIsRefused(figures: String) throws {
    #expect(try judge(figures).status == 400)
  }

  @Test(arguments: [("abc.7", 200), ("xyz.7", 401), ("abc", 401), ("", 401)])
  func withUsersOnlyAValidTokenGetsAnAnswer(token: String, status: Int) throws {
    let server = try TestServer()
    server.enableAuth()
    server.services.auth.tokens.apply(
      .assigned(letters: "abc", index: 7, user: "ann"), now: server.member.now)
    let headers = [UIPagesTests.json, HTTPField("authorization", token)]
    let browser = server.request("POST", "/ui/judgement", headers: headers, body: Self.figures)
    _ = server.member.takeRaftInputs()
    server.takeAnswers()
    #expect(browser.status == status)
  }

  @Test func otherPagesMayNotAsk() throws {
    let server = try TestServer()
    #expect(server.request("POST", "/ui/judgement", body: Self.figures).status == 403)
  }
}
