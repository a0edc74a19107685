import ApusBase
import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf

/// Applies `--namespace` to the encoded messages of a call.
///
/// As in etcd's proxy, the services for locks and elections are left alone. Otherwise a lock could
/// have two holders while both kinds of proxy run.
struct CallNamespace {
  private static let otherPaths = [
    "/v3lockpb.Lock/", "/v3electionpb.Election/", "/grpc.health.v1.Health/",
    "/etcdserverpb.Maintenance/Hash",
  ]

  private let prefix: Data
  private let keys: KeyNamespace

  init(prefix: String) {
    self.prefix = Data(prefix.utf8)
    keys = KeyNamespace(prefix: self.prefix)
  }

  /// Why a call cannot be relayed; nil if it can. Only the methods of etcd's proxy pass, because
  /// any other may name stored keys, or vouch for a backup that does.
  func refusal(of method: EtcdMethod, path: String) -> GRPCStatus? {
    let passes =
      method == .other
      ? Self.otherPaths.contains { path.hasPrefix($0) } : path.hasPrefix("/etcdserverpb.")
    guard !passes else { return nil }
    // On UNIMPLEMENTED, apusctl would take the proxy for etcd, and undo from a backup all the same.
    return GRPCStatus(
      .permissionDenied,
      "apus: the proxy cannot keep this call inside its --namespace; send it to a member, and name "
        + "the keys with their prefix")
  }

  func request(_ bytes: [UInt8], of method: EtcdMethod) throws -> [UInt8] {
    switch method {
    case .range, .rangeStream:
      try recode(bytes) { (request: inout Etcdserverpb_RangeRequest) in
        request = keys.apply(to: request)
      }
    case .put:
      try recode(bytes) { (request: inout Etcdserverpb_PutRequest) in
        request = keys.apply(to: request)
      }
    case .deleteRange:
      try recode(bytes) { (request: inout Etcdserverpb_DeleteRangeRequest) in
        request = keys.apply(to: request)
      }
    case .txn:
      try recode(bytes) { (request: inout Etcdserverpb_TxnRequest) in
        request = keys.apply(to: request)
      }
    case .watch: try recode(bytes, apply)
    default: bytes
    }
  }

  func response(_ bytes: [UInt8], of method: EtcdMethod) throws -> [UInt8] {
    switch method {
    case .range: try strip(bytes, as: Etcdserverpb_RangeResponse.self)
    case .put: try strip(bytes, as: Etcdserverpb_PutResponse.self)
    case .deleteRange: try strip(bytes, as: Etcdserverpb_DeleteRangeResponse.self)
    case .txn: try strip(bytes, as: Etcdserverpb_TxnResponse.self)
    case .watch: try strip(bytes, as: Etcdserverpb_WatchResponse.self)
    case .rangeStream:
      try recode(bytes) { (part: inout Etcdserverpb_RangeStreamResponse) in
        part.rangeResponse = keys.strip(part.rangeResponse)
      }
    case .leaseTimeToLive:
      try recode(bytes) { (lease: inout Etcdserverpb_LeaseTimeToLiveResponse) in
        lease.keys = lease.keys.filter { $0.starts(with: prefix) }
          .map { $0.dropFirst(prefix.count) }
      }
    default: bytes
    }
  }

  private func apply(to request: inout Etcdserverpb_WatchRequest) {
    guard case .createRequest(let watch) = request.requestUnion else { return }
    request.createRequest = keys.apply(to: watch)
  }

  private func strip<Response: Message & KeyedResponse>(
    _ bytes: [UInt8], as: Response.Type
  ) throws -> [UInt8] {
    try recode(bytes) { (response: inout Response) in response = keys.strip(response) }
  }

  private func recode<Content: Message>(
    _ bytes: [UInt8], _ change: (inout Content) -> Void
  ) throws -> [UInt8] {
    var content = try Content(serializedBytes: bytes)
    change(&content)
    return try content.serializedBytes()
  }
}
