// These tests need the package's traits and a cluster.
// Tests/Process/System/API/test_client_service.py builds and runs them in a package of their own.

import EtcdClient
import Foundation
import Logging
import ServiceLifecycle
import Testing

/// A client with connections of its own.
func connect(
  _ namespace: String = #function, _ configuration: EtcdClient.Configuration = .init()
) throws -> EtcdClient {
  let endpoints = try #require(ProcessInfo.processInfo.environment["ETCDCTL_ENDPOINTS"])
  return try EtcdClient(
    endpoints: endpoints.components(separatedBy: ","), configuration: configuration
  ).with(namespace: namespace)
}

/// Runs the services during `body`, and then shuts them down gracefully.
func running(_ services: any Service..., during body: () async throws -> Void) async throws {
  let group = ServiceGroup(services: services, logger: Logger(label: "test"))
  async let run: Void = group.run()
  try await body()
  await group.triggerGracefulShutdown()
  try await run
}

/// Messages from services to their test.
struct Mailbox<Message: Sendable> {
  private let channel = AsyncStream.makeStream(of: Message.self)

  func send(_ message: Message) { channel.continuation.yield(message) }

  func next() async -> Message? { await channel.stream.first { _ in true } }
}

func waitForCancellation() async { try? await Task.sleep(for: .seconds(3600)) }
