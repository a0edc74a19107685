import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusStorage
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct AuthServiceTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  private func logIn(_ name: String, _ password: String) throws -> TestClient {
    let request = Etcdserverpb_AuthenticateRequest.with {
      $0.name = name
      $0.password = password
    }
    let client = try server.call(.authenticate, request).client
    server.catchUp()
    return client
  }

  /// The payload of the one proposal that was made.
  private func proposal<Request: SwiftProtobuf.Message>() throws -> (id: UInt64, request: Request) {
    let proposals = try server.takeProposals()
    try #require(proposals.count == 1)
    let payload = Bytes(proposals[0].data[proposals[0].envelope.payload])
    return (proposals[0].id, try Request(serializedBytes: payload))
  }

  // MARK: - Users

  @Test func passwordsEnterTheLogHashed() throws {
    let request = Etcdserverpb_AuthUserAddRequest.with {
      $0.name = "ann"
      $0.password = "secret"
    }
    try server.call(.userAdd, request)
    server.doPasswordJobs()
    let proposed: (id: UInt64, request: Etcdserverpb_AuthUserAddRequest) = try proposal()
    #expect(proposed.request.password.isEmpty && proposed.request.name == "ann")
    let hash = try #require(Data(base64Encoded: proposed.request.hashedPassword))
    #expect(Bcrypt.verify("secret", Bytes(hash)))
  }

  @Test func aClientsOwnHashEntersTheLogUnchanged() throws {
    let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
      ($0.name, $0.hashedPassword) = ("ann", "aGFzaA==")
    }
    try server.call(.userChangePassword, request)
    let proposed: (id: UInt64, request: Etcdserverpb_AuthUserChangePasswordRequest) = try proposal()
    #expect(proposed.request.hashedPassword == request.hashedPassword)
  }

  /// Members of etcd 3.4 read no hash.
  @Test func passwordsStayInClearForOldMembers() throws {
    server.member.storeStatus.membership.versions.clusterVersion = "3.4.0"
    try server.call(.userAdd, Etcdserverpb_AuthUserAddRequest.with { $0.password = "secret" })
    let proposed: (id: UInt64, request: Etcdserverpb_AuthUserAddRequest) = try proposal()
    #expect(proposed.request.password == "secret" && proposed.request.hashedPassword.isEmpty)
  }

  @Test func namesThatNobodyCanStoreAreRefused() throws {
    let long = String(repeating: "x", count: Backend.keyBytesMax + 1)
    let client = try server.call(.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = long })
      .client
    #expect(client.error == EtcdError.nameTooLong.message)
    #expect(try server.takeProposals().isEmpty)
  }

  /// Hashing costs the member a tenth of a second: only root may ask for it.
  @Test func onlyRootMayHavePasswordsHashed() throws {
    server.enableAuth()
    server.services.auth.tokens.apply(
      .assigned(letters: "abc", index: 5, user: "ann"), now: server.member.now)
    let request = Etcdserverpb_AuthUserAddRequest.with { $0.password = "secret" }
    let client = try server.call(.userAdd, request, fields: [HTTPField("token", "abc.5")]).client
    server.catchUp()
    #expect(client.error == EtcdError.permissionDenied.message)
    #expect(server.doPasswordJobs() == 0)
  }

  // MARK: - Logins

  @Test func aLoginIsAnsweredWithItsToken() throws {
    server.enableAuth()
    let client = try logIn("ann", "secret")
    server.doPasswordJobs()
    let proposed: (id: UInt64, request: Etcdserverpb_InternalAuthenticateRequest) = try proposal()
    #expect(proposed.request.name == "ann" && proposed.request.simpleToken.utf8.count == 16)
    try server.answer(proposed.id, Etcdserverpb_AuthenticateResponse.with { $0.token = "abc.13" })
    let message = try #require(client.messages.first)
    // Members from 3.5.3 on count tokens from the entry before.
    #expect(try Etcdserverpb_AuthenticateResponse(serializedBytes: message).token == "abc.12")
  }

  @Test func aWrongPasswordIsRefused() throws {
    server.enableAuth()
    let client = try logIn("ann", "wrong")
    server.doPasswordJobs()
    #expect(client.error == EtcdError.authFailed.message)
    #expect(try logIn("bob", "secret").error == EtcdError.authFailed.message)
    #expect(try server.takeProposals().isEmpty)
  }

  @Test func aPasswordIsCheckedOnceForAllThatWait() throws {
    server.enableAuth()
    let clients = try (0..<3).map { _ in try logIn("ann", "wrong") }
    #expect(server.doPasswordJobs() == 1)
    #expect(clients.allSatisfy { $0.error == EtcdError.authFailed.message })
  }

  @Test func aPasswordThatChangesMeanwhileIsCheckedAgain() throws {
    server.enableAuth()
    let client = try logIn("ann", "secret")
    server.doPasswordJobs()
    let proposed: (id: UInt64, request: Etcdserverpb_InternalAuthenticateRequest) = try proposal()
    server.enableAuth(password: "newer", revision: 6)
    try server.answer(proposed.id, Etcdserverpb_AuthenticateResponse.with { $0.token = "abc.13" })
    server.doPasswordJobs()
    #expect(client.error == EtcdError.authFailed.message)
  }
}
