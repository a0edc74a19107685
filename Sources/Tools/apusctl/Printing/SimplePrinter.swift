// Responses in the default form.

import ApusBase
import ApusCommandKit
import EtcdAPI
import FoundationEssentials

struct SimplePrinter: OperationPrinter {
  /// Keys and values as `\x..` escapes.
  var isHex = false
  /// No key lines.
  var valuesOnly = false
  var isTerminal = false
  private var text = TextBuffer()

  init(isHex: Bool, valuesOnly: Bool = false) {
    self.isHex = isHex
    self.valuesOnly = valuesOnly
  }

  var bytes: [UInt8] { text.bytes }

  /// On a terminal, a line end in a name or key is escaped, so that it cannot pass for two entries.
  mutating func line(_ bytes: [UInt8]) {
    text.line(isTerminal ? bytes.replacing([10], with: #"\n"#.utf8) : bytes)
  }

  private mutating func line(_ line: String) { self.line(Array(line.utf8)) }

  private mutating func keyValue(_ keyValue: Mvccpb_KeyValue) {
    if !valuesOnly { line(isHex ? Shown.escaped(keyValue.key) : Array(keyValue.key)) }
    if isHex { line(Shown.escaped(keyValue.value)) } else { text.line(keyValue.value) }
  }

  static func eventName(_ type: Mvccpb_Event.EventType) -> String {
    switch type {
    case .put: "PUT"
    case .delete: "DELETE"
    case .UNRECOGNIZED(let number): "\(number)"
    }
  }

  static func alarmName(_ type: Etcdserverpb_AlarmType) -> String {
    switch type {
    case .none: "NONE"
    case .nospace: "NOSPACE"
    case .corrupt: "CORRUPT"
    case .UNRECOGNIZED(let number): "\(number)"
    }
  }

  // MARK: Keys

  mutating func range(_ response: Etcdserverpb_RangeResponse) {
    for entry in response.kvs { keyValue(entry) }
  }

  mutating func put(_ response: Etcdserverpb_PutResponse) {
    line("OK")
    if response.hasPrevKv { keyValue(response.prevKv) }
  }

  mutating func deleteRange(_ response: Etcdserverpb_DeleteRangeResponse) {
    line("\(response.deleted)")
    for entry in response.prevKvs { keyValue(entry) }
  }

  mutating func txn(_ response: Etcdserverpb_TxnResponse) {
    line(response.succeeded ? "SUCCESS" : "FAILURE")
    for operation in response.responses {
      line("")
      self.operation(operation)
    }
  }

  mutating func watch(_ response: Etcdserverpb_WatchResponse) {
    for event in response.events {
      line(Self.eventName(event.type))
      if event.hasPrevKv { keyValue(event.prevKv) }
      keyValue(event.kv)
    }
  }

  // MARK: Leases

  mutating func leaseGrant(_ response: Etcdserverpb_LeaseGrantResponse) {
    line("lease \(Shown.lease(response.id)) granted with TTL(\(response.ttl)s)")
  }

  mutating func leaseRevoke(id: Int64) { line("lease \(Shown.lease(id)) revoked") }

  mutating func keepAlive(_ response: Etcdserverpb_LeaseKeepAliveResponse) {
    line("lease \(Shown.lease(response.id)) keepalived with TTL(\(response.ttl))")
  }

  mutating func timeToLive(_ response: Etcdserverpb_LeaseTimeToLiveResponse, showsKeys: Bool) {
    let lease = "lease \(Shown.lease(response.id))"
    if response.grantedTtl == 0, response.ttl == -1 {
      return line(lease + " already expired")
    }
    let shown = "\(lease) granted with TTL(\(response.grantedTtl)s), remaining(\(response.ttl)s)"
    guard showsKeys else { return line(shown) }
    let keys = Array(response.keys.map { Array($0) }.joined(separator: [32]))
    line(Array("\(shown), attached keys([".utf8) + keys + Array("])".utf8))
  }

  mutating func leases(_ response: Etcdserverpb_LeaseLeasesResponse) {
    line("found \(response.leases.count) leases")
    for entry in response.leases { line(Shown.lease(entry.id)) }
  }

  // MARK: Cluster

  mutating func alarms(_ response: Etcdserverpb_AlarmResponse) {
    for alarm in response.alarms {
      // A blank behind each part, as up to etcdctl 3.6; later ones have one or two between them.
      var line = ""
      if alarm.memberID != 0 { line += "memberID:\(alarm.memberID) " }
      if alarm.alarm != .none { line += "alarm:\(Self.alarmName(alarm.alarm)) " }
      self.line(line)
    }
  }

  /// Rows of cells, one row a line.
  mutating func rows(_ table: Table) {
    for row in table.rows { line(row.joined(separator: ", ")) }
  }

  static func health(_ row: EndpointHealth) -> String {
    row.error.isEmpty
      ? "\(row.endpoint) is healthy: successfully committed proposal: took = \(row.took)"
      : "\(row.endpoint) is unhealthy: failed to commit proposal: \(row.error)"
  }

  mutating func memberAdded(
    _ response: Etcdserverpb_MemberAddResponse, name: String, isLearner: Bool
  ) {
    let added = response.member.id
    line(
      "Member \(Shown.paddedMember(added)) added \(isLearner ? "as learner " : "")to cluster "
        + Shown.paddedMember(response.header.clusterID))
    line("")
    let cluster = response.members.flatMap { member in
      member.peerUrls.map { "\(member.id == added ? name : member.name)=\($0)" }
    }
    line("ETCD_NAME=\(GoText.quote(name))")
    line("ETCD_INITIAL_CLUSTER=\(GoText.quote(cluster.joined(separator: ",")))")
    let urls = response.member.peerUrls.joined(separator: ",")
    line("ETCD_INITIAL_ADVERTISE_PEER_URLS=\(GoText.quote(urls))")
    line("ETCD_INITIAL_CLUSTER_STATE=\"existing\"")
  }

  /// - Parameter change: `removed from`, `updated in`, `promoted in`.
  mutating func memberChanged(_ id: UInt64, _ change: String, cluster: UInt64) {
    line(
      "Member \(Shown.paddedMember(id)) \(change) cluster \(Shown.paddedMember(cluster))")
  }
}
