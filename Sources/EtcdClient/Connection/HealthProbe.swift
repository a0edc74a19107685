import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// The request with which the health monitor tests a member.
enum HealthProbe {
  /// A linearizable read that needs no login. etcd lacks it.
  case check
  /// A linearizable read of the key that `etcdctl endpoint health` reads. Its denial proves as much
  /// as its result, because a member catches up first (`Range` in etcd's v3_server.go).
  case read
  /// A read without a key, which a member rejects only if it runs and has a leader.
  case keyless

  func start(on transport: Transport, token: [HTTPField]) -> TransportCall {
    let path = self == .check ? [HTTPField(":path", "/grpc.health.v1.Health/Check")] : []
    let call = transport.startCall(
      self == .check ? .other : .range, kind: .probe, metadata: path + [.requiresLeader] + token)
    call.send(request)
    call.halfClose()
    return call
  }

  private var request: [UInt8] {
    switch self {
    case .check: Grpc_Health_V1_HealthCheckRequest.with { $0.service = "apus.Reads" }.payload
    case .read: Etcdserverpb_RangeRequest(counting: Data("health".utf8)).payload
    case .keyless: []
    }
  }

  /// The probe to use from now on, after this one has ended with `status`.
  ///
  /// - Parameter denials: the errors that must not recur, because they would fill an audit log.
  func next(after status: GRPCStatus, avoiding denials: [EtcdError]) -> HealthProbe {
    switch self {
    case .check where status.code == .notFound || status.code == .unimplemented: .read
    case .read where denials.contains { $0.message == status.message }: .keyless
    default: self
    }
  }
}
