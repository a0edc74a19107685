// Responses as JSON: the member names and orders of etcd's Go structs.

import ApusBase
import ApusCommandKit
import EtcdAPI
import FoundationEssentials

enum JSONPrinter {
  private static let pieceBytes = 64 << 10

  static func header(_ header: Etcdserverpb_ResponseHeader, hexIDs: Bool = false) -> JSONValue {
    [
      "cluster_id": id(header.clusterID, isHex: hexIDs),
      "member_id": id(header.memberID, isHex: hexIDs),
      "revision": .int(header.revision).unlessEmpty,
      "raft_term": .int(header.raftTerm).unlessEmpty,
    ]
  }

  private static func id(_ id: UInt64, isHex: Bool) -> JSONValue? {
    isHex ? .string(id.hex) : .int(id).unlessEmpty
  }

  static func keyValue(_ keyValue: Mvccpb_KeyValue) -> JSONValue {
    var text = Bytes()
    text.reserveCapacity((keyValue.key.count + keyValue.value.count) / 3 * 4 + 128)
    append(keyValue, to: &text)
    return .verbatim(String(decoding: text, as: UTF8.self))
  }

  /// A range can have a million of these, so their members are written without a tree of values.
  private static func append(_ keyValue: Mvccpb_KeyValue, to text: inout Bytes) {
    let start = text.count
    func begin(_ name: StaticString) {
      text.append(literal: text.count == start ? "{\"" : ",\"")
      text.append(literal: name)
      text.append(literal: "\":")
    }
    func add(_ name: StaticString, _ number: Int64) {
      guard number != 0 else { return }
      begin(name)
      text += String(number).utf8
    }
    func add(_ name: StaticString, _ data: Data) {
      guard !data.isEmpty else { return }
      begin(name)
      text.append(literal: "\"")
      data.withUnsafeBytes { text.append(base64: $0) }
      text.append(literal: "\"")
    }
    add("key", keyValue.key)
    add("create_revision", keyValue.createRevision)
    add("mod_revision", keyValue.modRevision)
    add("version", keyValue.version)
    add("value", keyValue.value)
    add("lease", keyValue.lease)
    text.append(literal: text.count == start ? "{}" : "}")
  }

  // MARK: Keys

  static func range(_ response: Etcdserverpb_RangeResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "kvs": .array(response.kvs.map(keyValue)).unlessEmpty,
      "more": .bool(response.more).unlessEmpty,
      "count": .int(response.count).unlessEmpty,
    ]
  }

  /// Prints ``range(_:)`` in pieces. Building the whole text costs more than receiving the keys.
  static func print(_ response: Etcdserverpb_RangeResponse, to console: Console) {
    guard response.hasHeader, !response.kvs.isEmpty else {
      return console.print(range(response).goText)
    }
    var text = Bytes("{\"header\":\(header(response.header).goText),\"kvs\":".utf8)
    for (index, keyValue) in response.kvs.enumerated() {
      text.append(literal: index == 0 ? "[" : ",")
      append(keyValue, to: &text)
      guard text.count >= pieceBytes else { continue }
      console.write(text)
      text.removeAll(keepingCapacity: true)
    }
    text.append(literal: response.more ? "],\"more\":true" : "]")
    if response.count != 0 { text += ",\"count\":\(response.count)".utf8 }
    console.write(text + "}\n".utf8)
  }

  static func put(_ response: Etcdserverpb_PutResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "prev_kv": response.hasPrevKv ? keyValue(response.prevKv) : nil,
    ]
  }

  static func deleteRange(_ response: Etcdserverpb_DeleteRangeResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "deleted": .int(response.deleted).unlessEmpty,
      "prev_kvs": .array(response.prevKvs.map(keyValue)).unlessEmpty,
    ]
  }

  static func txn(_ response: Etcdserverpb_TxnResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "succeeded": .bool(response.succeeded).unlessEmpty,
      "responses": .array(response.responses.map(operation)).unlessEmpty,
    ]
  }

  private static func operation(_ operation: Etcdserverpb_ResponseOp) -> JSONValue {
    let inner: JSONValue =
      switch operation.response {
      case .responseRange(let response): ["response_range": range(response)]
      case .responsePut(let response): ["response_put": put(response)]
      case .responseDeleteRange(let response): ["response_delete_range": deleteRange(response)]
      case .responseTxn(let response): ["response_txn": txn(response)]
      case nil: .null
      }
    return ["Response": inner]
  }

  static func watch(_ response: Etcdserverpb_WatchResponse) -> JSONValue {
    [
      "Header": header(response.header),
      // Go's nil slice, as a cancelled watch has it.
      "Events": response.events.isEmpty && response.canceled
        ? .null : .array(response.events.map(event)),
      "CompactRevision": .int(response.compactRevision),
      "Canceled": .bool(response.canceled),
      "Created": .bool(response.created),
      "CancelReason": .string(response.cancelReason),
    ]
  }

  private static func event(_ event: Mvccpb_Event) -> JSONValue {
    [
      "type": .int(event.type.rawValue).unlessEmpty,
      "kv": event.hasKv ? keyValue(event.kv) : nil,
      "prev_kv": event.hasPrevKv ? keyValue(event.prevKv) : nil,
    ]
  }

  /// For responses that have nothing but a header.
  static func headerOnly(_ header: Etcdserverpb_ResponseHeader, isPresent: Bool) -> JSONValue {
    ["header": isPresent ? Self.header(header) : nil]
  }

  // MARK: Leases

  static func leaseGrant(_ response: Etcdserverpb_LeaseGrantResponse) -> JSONValue {
    header(response.header).appending([
      "ID": .int(response.id),
      "TTL": .int(response.ttl),
      "Error": .string(response.error),
    ])
  }

  static func keepAlive(_ response: Etcdserverpb_LeaseKeepAliveResponse) -> JSONValue {
    header(response.header).appending(["ID": .int(response.id), "TTL": .int(response.ttl)])
  }

  static func timeToLive(_ response: Etcdserverpb_LeaseTimeToLiveResponse) -> JSONValue {
    header(response.header).appending([
      "id": .int(response.id),
      "ttl": .int(response.ttl),
      "granted-ttl": .int(response.grantedTtl),
      "keys": response.keys.isEmpty ? .null : .array(response.keys.map { .base64($0) }),
    ])
  }

  static func leases(_ response: Etcdserverpb_LeaseLeasesResponse) -> JSONValue {
    header(response.header).appending([
      "leases": .array(response.leases.map { ["id": .int($0.id)] })
    ])
  }

  // MARK: Members

  private static func member(_ member: Etcdserverpb_Member, hexIDs: Bool) -> JSONValue {
    [
      "ID": id(member.id, isHex: hexIDs),
      "name": .string(member.name).unlessEmpty,
      "peerURLs": .strings(member.peerUrls).unlessEmpty,
      "clientURLs": .strings(member.clientUrls).unlessEmpty,
      "isLearner": .bool(member.isLearner).unlessEmpty,
    ]
  }

  /// - Parameter added: the new member, in the answer to `member add`.
  static func members(
    _ header: Etcdserverpb_ResponseHeader, added: Etcdserverpb_Member? = nil,
    _ members: [Etcdserverpb_Member], hexIDs: Bool
  ) -> JSONValue {
    [
      "header": Self.header(header, hexIDs: hexIDs),
      "member": added.map { member($0, hexIDs: hexIDs) },
      "members": .array(members.map { member($0, hexIDs: hexIDs) }).unlessEmpty,
    ]
  }

  // MARK: Maintenance

  static func alarms(_ response: Etcdserverpb_AlarmResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "alarms": .array(response.alarms.map(alarm)).unlessEmpty,
    ]
  }

  private static func alarm(_ alarm: Etcdserverpb_AlarmMember) -> JSONValue {
    ["memberID": .int(alarm.memberID).unlessEmpty, "alarm": .int(alarm.alarm.rawValue).unlessEmpty]
  }

  static func downgrade(_ response: Etcdserverpb_DowngradeResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "version": .string(response.version).unlessEmpty,
    ]
  }

  static func health(_ rows: [EndpointHealth]) -> JSONValue {
    .array(
      rows.map { row in
        [
          "endpoint": .string(row.endpoint),
          "health": .bool(row.isHealthy),
          "took": .string(row.took),
          "error": .string(row.error).unlessEmpty,
        ]
      })
  }

  static func status(_ rows: [EndpointStatus]) -> JSONValue {
    guard !rows.isEmpty else { return .null }
    return .array(rows.map { ["Endpoint": .string($0.endpoint), "Status": status($0.response)] })
  }

  private static func status(_ response: Etcdserverpb_StatusResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "version": .string(response.version).unlessEmpty,
      "dbSize": .int(response.dbSize).unlessEmpty,
      "leader": .int(response.leader).unlessEmpty,
      "raftIndex": .int(response.raftIndex).unlessEmpty,
      "raftTerm": .int(response.raftTerm).unlessEmpty,
      "raftAppliedIndex": .int(response.raftAppliedIndex).unlessEmpty,
      "errors": .strings(response.errors).unlessEmpty,
      "dbSizeInUse": .int(response.dbSizeInUse).unlessEmpty,
      "isLearner": .bool(response.isLearner).unlessEmpty,
      "storageVersion": .string(response.storageVersion).unlessEmpty,
      "dbSizeQuota": .int(response.dbSizeQuota).unlessEmpty,
      "downgradeInfo": response.hasDowngradeInfo ? downgradeInfo(response.downgradeInfo) : nil,
    ]
  }

  private static func downgradeInfo(_ info: Etcdserverpb_DowngradeInfo) -> JSONValue {
    [
      "enabled": .bool(info.enabled).unlessEmpty,
      "targetVersion": .string(info.targetVersion).unlessEmpty,
    ]
  }

  static func hashKV(_ rows: [EndpointHash]) -> JSONValue {
    guard !rows.isEmpty else { return .null }
    return .array(rows.map { ["Endpoint": .string($0.endpoint), "HashKV": hashKV($0.response)] })
  }

  private static func hashKV(_ response: Etcdserverpb_HashKVResponse) -> JSONValue {
    [
      "header": response.hasHeader ? header(response.header) : nil,
      "hash": .int(response.hash).unlessEmpty,
      "compact_revision": .int(response.compactRevision).unlessEmpty,
      "hash_revision": .int(response.hashRevision).unlessEmpty,
    ]
  }
}
