import ApusBase
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// What a span says about a request, under the names of etcd 3.7 (v3_server.go). It holds no value.
struct TracedOperation {
  let name: String
  let attributes: [TraceSpan.Attribute]

  /// Nil for requests that have no span of their own.
  init?(_ method: APIMethod, _ message: Bytes) throws {
    switch method {
    case .range, .rangeStream:
      let range = try RangeOperation(decoding: message[...])
      name = method == .range ? "range" : "range_streaming"
      attributes = [
        ("range_begin", .key(range.key)), ("range_end", .key(range.rangeEnd)),
        ("rev", .number(range.revision)), ("limit", .number(range.limit)),
        ("count_only", .flag(range.countOnly)), ("keys_only", .flag(range.keysOnly)),
      ]
    case .put:
      name = "put"
      attributes = [("key", .key(try PutOperation(decoding: message).key))]
    case .deleteRange:
      let range = try Etcdserverpb_DeleteRangeRequest(serializedBytes: message)
      name = "delete_range"
      attributes = [("range_begin", .key(range.key)), ("range_end", .key(range.rangeEnd))]
    case .txn:
      name = "txn"
      attributes = Self.attributes(of: try Txn(decoding: message))
    case .compact:
      let request = try Etcdserverpb_CompactionRequest(serializedBytes: message)
      name = "compact"
      attributes = [("rev", .number(request.revision)), ("is_physical", .flag(request.physical))]
    case .leaseGrant:
      let grant = try Etcdserverpb_LeaseGrantRequest(serializedBytes: message)
      name = "lease_grant"
      attributes = [("id", .number(grant.id)), ("ttl", .number(grant.ttl))]
    case .leaseRevoke, .leaseKeepAlive:
      // Both requests have only the ID, in field 1.
      let request = try Etcdserverpb_LeaseRevokeRequest(serializedBytes: message)
      name = method == .leaseRevoke ? "lease_revoke" : "lease_renew"
      attributes = [("id", .number(request.id))]
    case .watch:
      let request = try Etcdserverpb_WatchRequest(serializedBytes: message)
      guard case .createRequest(let watch) = request.requestUnion else { return nil }
      name = "watch"
      attributes = [
        ("key", .key(watch.key)), ("range_end", .key(watch.rangeEnd)),
        ("start_rev", .number(watch.startRevision)),
        ("progress_notify", .flag(watch.progressNotify)), ("prev_kv", .flag(watch.prevKv)),
        ("fragment", .flag(watch.fragment)),
      ]
    default: return nil
    }
  }

  private static func attributes(of txn: Txn) -> [TraceSpan.Attribute] {
    let success = txn.success.compactMap(summary)
    return [
      ("compare_first_key", .key(txn.compares.first?.key ?? [])),
      ("success_first_key", .key(success.first { !$0.key.isEmpty }?.key ?? [])),
      ("success_first_type", .text(success.first?.type ?? "")),
      ("success_first_lease", .number(success.compactMap(\.lease).first ?? -1)),
      ("compare_len", .number(Int64(txn.compares.count))),
      ("success_len", .number(Int64(txn.success.count))),
      ("failure_len", .number(Int64(txn.failure.count))),
      ("read_only", .flag(TxnRules.isReadOnly(txn))),
    ]
  }

  private static func summary(of operation: Txn.Operation)
    -> (type: String, key: Bytes, lease: LeaseID?)?
  {
    switch operation {
    case .range(let range): ("range", Bytes(range.key), nil)
    case .put(let put): ("put", put.key, put.lease)
    case .deleteRange(let range): ("delete_range", Bytes(range.key), nil)
    case .txn: ("txn", [], nil)
    case .empty: nil
    }
  }
}
