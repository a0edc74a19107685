import ApusBase
import ApusHTTP
import ApusSimulation
import ApusWebAPI

private let jsonHeaders = [HTTPField("content-type", "application/json")]

/// The HTTP routes of a new member, down to its store.
///
/// Each line is a request, `METHOD TARGET BODY`, or a header for the later ones, `NAME: VALUE`.
struct RoutesTarget: FuzzTarget {
  static let name = "routes"
  static let cost: UInt64 = 50
  private static let linesMax = 8

  /// The gateway ignores unknown fields, so these bodies suit all routes between them.
  private static let bodies = [
    #"{"key":"YQ==","range_end":"eg==","revision":2,"limit":1,"sort_order":2,"prev_kv":true,"#
      + #""ID":7,"TTL":9,"keys":true,"name":"YQ==","lease":7,"user":"YQ==","role":"YQ==","#
      + #""perm":{"permType":2,"key":"YQ=="},"options":{"no_password":true},"view":"space"}"#,
    #"{"compare":[{"key":"YQ==","target":1,"create_revision":2}],"#
      + #""success":[{"request_range":{"key":"YQ==","min_mod_revision":1}}],"#
      + #""create_request":{"key":"YQ==","start_revision":1,"watch_id":1},"#
      + #""leader":{"name":"YQ==","key":"YQ==","rev":2,"lease":7},"action":1,"alarm":1,"#
      + #""memberID":10,"version":"3.6.0","peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#,
  ]

  private static let start = """
    POST /v3/lease/grant {"ID":7,"TTL":60}
    POST /v3/kv/put {"key":"YQ==","value":"Yg==","lease":7}
    """

  static var corpus: [Bytes] {
    let calls = (HTTPRouter.gatewayPaths + ["/ui/v3/kv/range", "/ui/members/a/metrics"]).map {
      path in bodies.reduce(start) { $0 + "\nPOST \(path) \($1)" }
    }
    let pages = [
      "/health?serializable=true&exclude=NOSPACE", "/livez?verbose", "/readyz/data_corruption",
      "/version", "/metrics", "/debug/vars", "/ui/", "/a/../v3?%41",
    ].map { "accept-encoding: gzip;q=1\nif-none-match: \"1\"\nGET \($0)" }
    let headers = "grpc-timeout: 1S\norigin: http://a:1\nhost: a:1\nauthorization: a.1\n" + start
    return (calls + pages + [headers]).map { Bytes($0.utf8) }
  }

  init() {
    precondition(Self.statuses(Bytes(Self.start.utf8)) == [200, 200], "the member does not serve")
  }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) { _ = Self.statuses(input) }

  private static func statuses(_ input: Bytes) -> [Int?] {
    let member = LoneMember(seed: 1)
    defer { member.stop() }
    var (headers, statuses) = (jsonHeaders, [Int?]())
    for line in input.split(separator: UInt8(ascii: "\n")).prefix(linesMax) {
      let parts = line.split(separator: UInt8(ascii: " "), maxSplits: 2)
      let words = parts.map { String(decoding: $0, as: UTF8.self) }
      guard words.count >= 2 else { continue }
      if words[0].hasSuffix(":") {
        headers.append(HTTPField(String(words[0].dropLast()), words[1...].joined(separator: " ")))
      } else {
        let body = Bytes(parts.dropFirst(2).joined())
        statuses.append(member.request(words[0], words[1], headers: headers, body: body).status)
      }
    }
    return statuses
  }
}

/// The figures that the web UI posts to `/ui/judgement`.
struct JudgementTarget: FuzzTarget {
  static let name = "judgement"
  static let cost: UInt64 = 10

  /// The route changes nothing, so one member serves all inputs, on one thread.
  nonisolated(unsafe) private static let member = LoneMember(seed: 1)

  /// Each sample has a part of a member's metrics, so that a change is likely to hit one that counts.
  static var corpus: [Bytes] {
    let page = member.request("GET", "/metrics", headers: [], body: []).body
    let series = String(decoding: page, as: UTF8.self).split(separator: "\n")
      .filter { $0.hasPrefix("apus_") || $0.hasPrefix("etcd_") || $0.hasPrefix("process_") }
      .map { String($0[..<($0.lastIndex(of: " ") ?? $0.endIndex)]) }
    let trips = "etcd_network_peer_round_trip_time_seconds"
    let peers =
      ["0.1", "3.2", "+Inf"].map { #"\#(trips)_bucket{To="2",le="\#($0)"}"# }
      + ["sum", "count"].map { #"\#(trips)_\#($0){To="2"}"# }
    let parts = stride(from: 0, to: series.count, by: 30).map { Array(series[$0...].prefix(45)) }
    return (parts + [peers, series.filter { !$0.contains("_bucket") }]).map(figures)
  }

  private static func figures(_ series: [String]) -> Bytes {
    func page(_ value: Int) -> String {
      JSONValue.string(series.map { "\($0) \(value)\n" }.joined()).compactText
    }
    func member(_ id: Int, _ more: String) -> String {
      """
      {"id":"\(id)","name":"m","answerTime":0.1,"date":"Thu, 01 Jan 1970 00:16:40 GMT","sent":999,\
      "received":1000,"status":{"header":{"cluster_id":"1","revision":"9"},"version":"3.7.0",\
      "leader":"1","raftTerm":"2","raftIndex":"9","raftAppliedIndex":"9","dbSize":"900",\
      "dbSizeInUse":"500"},\(more)}
      """
    }
    let use = #""keys":1,"live_bytes":9,"history_bytes":9,"writes":9,"bytes_in":9"#
    let rows = #""rows":[{"name":"YQ==",\#(use)}],"total":{\#(use)}"#
    let first = member(1, #""metrics":\#(page(500)),"earlier":\#(page(1))"#)
    let second = member(2, #""isLearner":false"#)
    let text = """
      {"time":1000,"window":2,"writes":[{"view":"writes",\(rows)}],"space":{"view":"space",\(rows),\
      "largest_value":{"key":"YQ==","bytes":9}},"members":[\(first),\(second)]}
      """
    return Bytes(text.utf8)
  }

  init() { precondition(status(Self.figures([])) == 200, "the route refuses the samples") }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) {
    precondition(status(input) != nil, "the route does not respond")
  }

  private func status(_ body: Bytes) -> Int? {
    Self.member.request("POST", "/ui/judgement", headers: jsonHeaders, body: body).status
  }

  static func cleanUp() { member.stop() }
}
