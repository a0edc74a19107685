import ApusActors
import EtcdAPI
import Testing

@testable import ApusCommandKit
@testable import apusctl

private func event(_ revision: Int64) -> Mvccpb_Event {
  var event = Mvccpb_Event()
  event.kv.modRevision = revision
  return event
}

@Suite struct MirrorTests {
  /// What the source did at once is done at once in the copy, as far as a transaction can hold it.
  @Test func eventsBecomeTransactions() {
    let events = [2, 3, 3, 3, 4].map { event($0) }
    let revisions = { (limit: Int) in
      Mirror.transactions(events, operationsMax: limit).map { $0.map(\.kv.modRevision) }
    }
    #expect(revisions(128) == [[2], [3, 3, 3], [4]])
    #expect(revisions(2) == [[2], [3, 3], [3], [4]])
    #expect(Mirror.transactions([], operationsMax: 2).isEmpty)
  }
}

@Suite struct DiscoveryTests {
  private func find(
    _ words: [String], _ records: [String: [ServiceRecord]]
  ) throws -> [String]? {
    let flags = try FlagParser.parse(words, GlobalFlags.all).flags
    guard var discovery = Discovery(flags) else { return nil }
    discovery.services = { name throws(NameError) in
      guard let found = records[name] else { throw NameError("lookup \(name): no such host") }
      return found
    }
    let silent = Console(
      write: { _ in }, writeError: { _ in }, readLine: { InputLine(hasEnd: false) }, readAll: { [] }
    )
    return try discovery.endpoints(silent)
  }

  @Test func membersByName() throws {
    let records = [
      "_etcd-client-ssl._tcp.x.org": [ServiceRecord(host: "a.x.org.", port: 2379)],
      "_etcd-client._tcp.x.org": [ServiceRecord(host: "b.x.org.", port: 2380)],
      "_etcd-client-blue._tcp.x.org": [ServiceRecord(host: "c.x.org.", port: 2381)],
    ]
    #expect(try find([], records) == nil)
    #expect(
      try find(["--discovery-srv=x.org"], records) == [
        "https://a.x.org.:2379", "http://b.x.org.:2380",
      ])
    #expect(
      try find(["-d", "x.org", "--insecure-discovery=false"], records) == ["https://a.x.org.:2379"])
    #expect(try find(["-d", "x.org", "--cacert=ca"], records) == ["https://a.x.org.:2379"])
    #expect(try find(["-d", "x.org", "--cacert=ca", "--insecure-discovery"], records)?.count == 2)
    #expect(
      try find(["-d", "x.org", "--discovery-srv-name=blue"], records) == ["http://c.x.org.:2381"])
  }

  @Test func noRecords() {
    #expect(
      throws: CommandFailure(
        1,
        "dns lookup errors: lookup _etcd-client-ssl._tcp.y.org: no such host and "
          + "lookup _etcd-client._tcp.y.org: no such host")
    ) { try find(["-d", "y.org"], [:]) }
  }
}
