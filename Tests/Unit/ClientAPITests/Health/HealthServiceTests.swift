import ApusBase
import ApusHTTP
import EtcdAPI
import SwiftProtobuf
import Testing

@testable import ApusClientAPI

@Suite struct HealthServiceTests {
  private func request(_ service: String) -> Grpc_Health_V1_HealthCheckRequest {
    .with { $0.service = service }
  }

  private func statuses(
    _ client: TestClient
  ) throws -> [Grpc_Health_V1_HealthCheckResponse.ServingStatus] {
    try client.messages.map {
      try Grpc_Health_V1_HealthCheckResponse(serializedBytes: $0).status
    }
  }

  @Test func serverIsServing() throws {
    let server = try TestServer()
    #expect(try statuses(server.call(.healthCheck, request("")).client) == [.serving])
    #expect(try server.call(.healthCheck, request("x")).client.error == "unknown service")
  }

  @Test func watchGoesOnAfterTheFirstStatus() throws {
    let server = try TestServer()
    let client = try server.call(.healthWatch, request("x")).client
    #expect(try statuses(client) == [.serviceUnknown])
    #expect(client.status == nil)
  }
}
