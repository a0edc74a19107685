import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

private func bytes(_ message: some Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

private func client(_ server: FakeServer, password: String = "secret") throws -> EtcdClient {
  var options = EtcdClient.Configuration()
  options.credentials = .password(user: "u", password: password)
  return try EtcdClient(endpoints: [server.endpoint], configuration: options)
}

/// A member with authentication: the tokens `t1`, `t2`, ... are given out in turn, only the last is
/// good.
private func securedServer() throws -> FakeServer {
  let issued = Mutex(0)
  return try FakeServer { server, call, message in
    if call.path == "/etcdserverpb.Auth/Authenticate" {
      let request = try? Etcdserverpb_AuthenticateRequest(serializedBytes: message)
      guard request?.name == "u", request?.password == "secret" else {
        return call.finish(GRPCStatus(.invalidArgument, EtcdError.authFailed.message))
      }
      let number = issued.withLock { count in
        count += 1
        return count
      }
      return call.reply(
        message: bytes(Etcdserverpb_AuthenticateResponse.with { $0.token = "t\(number)" }))
    }
    let token = call.metadata("token")
    server.note("token \(token ?? "-")")
    let good = issued.withLock { "t\($0)" }
    guard token == good else {
      let error = token == nil ? EtcdError.userEmpty : .invalidAuthToken
      let code: StatusCode = token == nil ? .invalidArgument : .unauthenticated
      return call.finish(GRPCStatus(code, error.message))
    }
    // This token has been used up.
    if server.log.filter({ $0 == "token t1" }).count == 2 { issued.withLock { $0 += 1 } }
    call.reply(message: bytes(Etcdserverpb_PutResponse()))
  }
}

/// A member whose tokens are valid for one call each.
private func serverWithSingleUseTokens(
  _ answer: @escaping @Sendable (ServerCall, _ isValid: Bool) -> Void
) throws -> FakeServer {
  let isUnused = Atomic(false)
  return try FakeServer { _, call, _ in
    guard call.path == "/etcdserverpb.Auth/Authenticate" else {
      return answer(call, isUnused.exchange(false, ordering: .relaxed))
    }
    isUnused.store(true, ordering: .relaxed)
    call.reply(message: bytes(Etcdserverpb_AuthenticateResponse.with { $0.token = "t" }))
  }
}

private func failure(_ body: () async throws(EtcdClientError) -> Void) async -> EtcdClientError? {
  do throws(EtcdClientError) {
    try await body()
    return nil
  } catch {
    return error
  }
}

@Suite(AfterBusyTests()) struct AuthTests {
  @Test func aRefusedTokenIsReplacedAndTheCallRepeated() async throws {
    let server = try securedServer()
    defer { server.stop() }
    let client = try client(server)
    for _ in 0..<3 { _ = try await client.put(Etcdserverpb_PutRequest()) }
    // The client logs in first. The third use of t1 is refused.
    #expect(
      server.log.filter { $0.hasPrefix("token") }
        == ["token t1", "token t1", "token t1", "token t3"])
  }

  @Test func callsThatFailTogetherLogInOnce() async throws {
    let server = try securedServer()
    defer { server.stop() }
    let client = try client(server)
    try await client.logIn(timeout: .seconds(5))
    await withTaskGroup(of: Void.self) { group in
      for _ in 0..<5 {
        group.addTask { _ = try? await client.put(Etcdserverpb_PutRequest()) }
      }
    }
    #expect(server.log.filter { $0.hasSuffix("Authenticate") }.count <= 3)
  }

  @Test func aWrongPasswordIsTold() async throws {
    let server = try securedServer()
    defer { server.stop() }
    let client = try client(server, password: "wrong")
    let login = await failure { () async throws(EtcdClientError) in
      try await client.logIn(timeout: .seconds(5))
    }
    #expect(login?.matches(.authFailed) == true)
    let call = await failure { () async throws(EtcdClientError) in
      _ = try await client.put(Etcdserverpb_PutRequest())
    }
    #expect(call?.reason == .loginFailed)
  }

  @Test func withoutAuthenticationThereIsNoToken() async throws {
    let server = try FakeServer { server, call, _ in
      if call.path == "/etcdserverpb.Auth/Authenticate" {
        return call.finish(
          GRPCStatus(.failedPrecondition, EtcdError.authNotEnabled.message))
      }
      server.note("token \(call.metadata("token") ?? "-")")
      call.reply(message: bytes(Etcdserverpb_PutResponse()))
    }
    defer { server.stop() }
    let client = try client(server)
    try await client.logIn(timeout: .seconds(5))
    _ = try await client.put(Etcdserverpb_PutRequest())
    #expect(server.log.filter { $0.hasPrefix("token") } == ["token -"])
  }

  @Test(arguments: [EtcdError.invalidAuthToken, .permissionDenied])
  func aWatchGetsAsManyTokensAsItNeeds(_ refusal: EtcdError) async throws {
    let server = try serverWithSingleUseTokens { call, isValid in
      var response = Etcdserverpb_WatchResponse()
      response.created = true
      guard isValid else {
        response.canceled = true
        response.cancelReason = "rpc error: code = Unknown desc = \(refusal.message)"
        return call.send(message: bytes(response))
      }
      call.send(message: bytes(response))
      var event = Etcdserverpb_WatchResponse()
      event.events = [.with { $0.kv.modRevision = 5 }]
      call.send(message: bytes(event))
      call.finish(GRPCStatus(.unavailable, EtcdError.stopped.message))
    }
    defer { server.stop() }
    let client = try client(server)
    let watch = try client.watch(Etcdserverpb_WatchCreateRequest.with { $0.key = Data("k".utf8) })
    for _ in 0..<8 { #expect(try await watch.next()?.events.first?.kv.modRevision == 5) }
    watch.cancel()
  }

  @Test func aSnapshotGetsANewToken() async throws {
    let server = try serverWithSingleUseTokens { call, isValid in
      guard isValid else { return call.finish(GRPCStatus(.unknown, "auth: invalid auth token")) }
      call.reply(message: bytes(Etcdserverpb_SnapshotResponse.with { $0.remainingBytes = 3 }))
    }
    defer { server.stop() }
    let client = try client(server)
    for _ in 0..<2 { #expect(try await client.snapshot().next()?.remainingBytes == 3) }
  }

  @Test func aCallThatTimesOutDoesNotFailTheLoginOfOthers() async throws {
    let server = try securedServer()
    let isReleased = Atomic(false)
    defer { server.stop() }
    server.hang { !isReleased.load(ordering: .relaxed) }
    let client = try client(server)
    async let hurried = try? client.with(timeout: .milliseconds(200)).put("k", "v")
    try? await Task.sleep(for: .milliseconds(50))
    async let patient = client.put("k", "v")
    #expect(await hurried == nil)
    isReleased.store(true, ordering: .relaxed)
    _ = try await patient
    #expect(server.log.count { $0.hasSuffix("Authenticate") } == 1)
  }
}
