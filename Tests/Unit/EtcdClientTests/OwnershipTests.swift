import ApusActors
import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

private func bytes(_ message: some Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

/// Grants lease 7 with a TTL of three seconds and renews it `renewals` times. After that it reports
/// the lease as expired, or does not answer if it `hangs`.
private func leaseServer(renewals: Int = .max, hangs: Bool = false) throws -> FakeServer {
  let count = Mutex(0)
  return try FakeServer { _, call, _ in
    switch call.path {
    case "/etcdserverpb.Lease/LeaseGrant":
      call.reply(message: bytes(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (7, 3) }))
    case "/etcdserverpb.Lease/LeaseKeepAlive":
      let number = count.withLock { count in
        count += 1
        return count
      }
      if number > renewals, hangs { return }
      let ttl: Int64 = number <= renewals ? 3 : 0
      call.reply(
        message: bytes(Etcdserverpb_LeaseKeepAliveResponse.with { ($0.id, $0.ttl) = (7, ttl) }))
    default: call.reply(message: [])
    }
  }
}

private struct Failure: Error {}

@Suite(AfterBusyTests()) struct OwnershipTests {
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

  @Test func aClosureIsCancelledIfNoKeepAliveIsEverAnswered() async throws {
    let server = try leaseServer(renewals: 0, hangs: true)
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    let error = await #expect(throws: EtcdClientError.self) {
      try await client.withLease(ttl: .seconds(3)) { _ in try await Task.sleep(for: .seconds(20)) }
    }
    #expect(error?.reason == .leaseLost)
  }

  /// The keepalive is sent after 2 s and answered after 5 s, so the lease may expire after 8 s.
  @Test func theTermCountsFromTheRequestAndNotFromTheResponse() async throws {
    let isFirst = Atomic(true)
    let server = try FakeServer { server, call, _ in
      let response = bytes(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (7, 6) })
      guard call.path.hasSuffix("KeepAlive") else { return call.reply(message: response) }
      guard isFirst.exchange(false, ordering: .relaxed) else { return }
      LoopTimer(loop: server.loop) {
        call.reply(message: response)
        server.flush()
      }.schedule(after: .seconds(3))
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    await #expect(throws: EtcdClientError.self) {
      try await client.withLease { _ in try await Task.sleep(for: .seconds(10)) }
    }
  }

  @Test func aKeepAliveThatIsNotAnsweredIsRepeated() async throws {
    let count = Atomic(0)
    let server = try FakeServer { _, call, _ in
      if call.path.hasSuffix("KeepAlive"), count.add(1, ordering: .relaxed).newValue == 1 { return }
      call.reply(message: bytes(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (7, 4) }))
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    try await client.withLease { _ in try await Task.sleep(for: .seconds(4)) }
  }

  @Test func aGrantThatIsLostWithItsLeaderIsRepeated() async throws {
    let count = Atomic(0)
    let server = try FakeServer { _, call, _ in
      if count.add(1, ordering: .relaxed).newValue == 1 { return }
      call.reply(message: bytes(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (7, 60) }))
    }
    defer { server.stop() }
    #expect(try await EtcdClient(endpoints: [server.endpoint]).withLease { $0.id } == 7)
  }

  @Test(.timeLimit(.minutes(1))) func callsOnLeasesTimeOutWhileTheServerIsDown() async throws {
    let client = try EtcdClient(endpoints: ["127.0.0.1:1"]).with(timeout: .milliseconds(50))
    let errors = [
      await #expect(throws: EtcdClientError.self) { try await client.withLease { _ in } },
      await #expect(throws: EtcdClientError.self) { try await client.renew(.init(id: 1)) },
      await #expect(throws: EtcdClientError.self) {
        try await client.withLock("L", patience: .milliseconds(50)) { _ in }
      },
    ]
    #expect(errors.allSatisfy { $0?.code == .deadlineExceeded })
  }

  @MainActor @Test func aClosureRunsOnTheCallersActor() async throws {
    let server = try leaseServer()
    defer { server.stop() }
    var id: Int64 = 0
    try await EtcdClient(endpoints: [server.endpoint]).withLease { lease in
      MainActor.preconditionIsolated()
      id = lease.id
    }
    #expect(id == 7)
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
