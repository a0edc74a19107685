import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

private func bytes(_ message: some Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

/// Grants lease 7 with a TTL of one second and renews it `renewals` times.
private func leaseServer(renewals: Int = .max) throws -> FakeServer {
  let count = Mutex(0)
  return try FakeServer { _, call, _ in
    switch call.path {
    case "/etcdserverpb.Lease/LeaseGrant":
      call.reply(message: bytes(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (7, 1) }))
    case "/etcdserverpb.Lease/LeaseKeepAlive":
      let number = count.withLock { count in
        count += 1
        return count
      }
      let ttl: Int64 = number <= renewals ? 1 : 0
      call.send(
        message: bytes(Etcdserverpb_LeaseKeepAliveResponse.with { ($0.id, $0.ttl) = (7, ttl) }))
    default: call.reply(message: [])
    }
  }
}

private struct Failure: Error {}

@Suite struct OwnershipTests {
  private static let revocation = "/etcdserverpb.Lease/LeaseRevoke"

  @Test func aLeaseEndsWithItsClosure() async throws {
    let server = try leaseServer()
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    #expect(try await client.withLease(ttl: .seconds(1)) { $0.id } == 7)
    #expect(server.log.filter { $0 == Self.revocation }.count == 1)
    await #expect(throws: Failure.self) {
      try await client.withLease { _ in throw Failure() }
    }
    #expect(server.log.filter { $0 == Self.revocation }.count == 2)
  }

  @Test func aLostLeaseCancelsItsClosure() async throws {
    let server = try leaseServer(renewals: 1)
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    let wasCancelled = Mutex(false)
    let error = await #expect(throws: EtcdClientError.self) {
      try await client.withLease(ttl: .seconds(1)) { _ in
        try? await Task.sleep(for: .seconds(20))
        wasCancelled.withLock { $0 = Task.isCancelled }
      }
    }
    #expect(error?.reason == .leaseLost)
    #expect(wasCancelled.withLock { $0 })
  }

  @Test func aCancelledClosureHasTheLastWordAndItsLeaseIsRevoked() async throws {
    let server = try leaseServer()
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    let task = Task {
      try await client.withLease(ttl: .seconds(1)) { _ in
        try? await Task.sleep(for: .seconds(20))
        return "tidied up"
      }
    }
    #expect(await eventually { server.log.contains("/etcdserverpb.Lease/LeaseKeepAlive") })
    task.cancel()
    #expect(try await task.value == "tidied up")
    #expect(server.log.contains(Self.revocation))
  }
}
