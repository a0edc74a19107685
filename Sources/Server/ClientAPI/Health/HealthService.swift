import ApusBase
import ApusHTTP
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// gRPC's own health service, by which clients find out whether a server is worth a call.
struct HealthService {
  /// The empty name stands for the server, which serves as long as it answers.
  private func status(of service: String) -> Grpc_Health_V1_HealthCheckResponse {
    .with { $0.status = service.isEmpty ? .serving : .serviceUnknown }
  }

  func check(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let service = try Grpc_Health_V1_HealthCheckRequest(copying: message).service
    if service == "apus.Reads" { return try checkReads(call) }
    guard service.isEmpty else { throw EtcdError(.notFound, "unknown service") }
    call.reply(status(of: service))
  }

  /// Succeeds if a linearizable read does. The gRPC proxy has no login with which to read a key.
  private func checkReads(_ call: Call) throws {
    guard call.pipeline.member.leader != 0 else { throw EtcdError.noLeader }
    call.pipeline.reads.catchUp(for: call) { call.reply(status(of: "")) }
  }

  /// The first status is the only one: the stream ends with the server.
  func watch(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    call.send(status(of: try Grpc_Health_V1_HealthCheckRequest(copying: message).service))
  }

  func list(_ call: Call) {
    call.reply(Grpc_Health_V1_HealthListResponse.with { $0.statuses[""] = status(of: "") })
  }
}
