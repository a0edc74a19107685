import EtcdClient
import Logging

enum ConnectionExamples {
  static func connectSecurely() throws -> EtcdClient {
    var configuration = EtcdClient.Configuration()
    configuration.tls = .init(
      trustedRoots: "ca.pem", certificate: "client.pem", privateKey: "client-key.pem")
    configuration.credentials = .password(user: "app", password: "secret")
    configuration.requestTimeout = .seconds(2)
    configuration.logger = Logger(label: "etcd")

    let client = try EtcdClient(
      endpoints: ["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://10.0.0.3:2379"],
      configuration: configuration)
    return client
  }

  static func hurry(_ client: EtcdClient) async throws {
    let greeting = try await client.with(timeout: .milliseconds(200)).get("greeting")
    print("greeting:", greeting?.value ?? "none")
  }

  static func tellErrorsApart(
    _ client: EtcdClient, _ lease: EtcdClient.Lease
  ) async throws(EtcdClientError) {
    do {
      try await client.put("greeting", "hello", lease: lease)
    } catch {
      switch error.reason {
      case .leaseNotFound: print("the lease has run out")
      case .noSpace: print("the store is full")
      default: throw error
      }
    }
  }
}
