import ApusBase
import ApusHTTP
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// gRPC's own health service, by which clients find out whether a server is worth a call.
struct HealthService {
  /// A server has no other name than the empty one, and serves as long as it answers.
  private func status(of service: String) -> Grpc_Health_V1_HealthCheckResponse {
    .with { $0.status = service.isEmpty ? .serving : .serviceUnknown }
  }

  func check(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let service = try Grpc_Health_V1_HealthCheckRequest(copying: message).service
    guard service.isEmpty else { throw EtcdError(.notFound, "unknown service") }
    call.reply(status(of: service))
  }

  /// The first status is the only one: the stream ends with the server.
  func watch(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    call.send(status(of: try Grpc_Health_V1_HealthCheckRequest(copying: message).service))
  }

  func list(_ call: Call) {
    call.reply(Grpc_Health_V1_HealthListResponse.with { $0.statuses[""] = status(of: "") })
  }
}
