import ApusBase
import ApusHTTP
import ApusStorage
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// Requests that must reach neither the log nor the store.
@Suite struct RefusedChangeTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  private func refusal(_ method: APIMethod, _ request: some SwiftProtobuf.Message) throws -> String?
  {
    let client = try server.call(method, request).client
    server.doPasswordJobs()
    #expect(try server.takeProposals().isEmpty)
    return client.error
  }

  @Test(arguments: [
    (String(repeating: "x", count: 73), EtcdError.passwordTooLong.message),
    ("a\0b", "apus: a password must not contain a zero byte"),
  ])
  func aPasswordThatBcryptWouldCutShort(password: String, error: String) throws {
    let addition = Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = ("a", password) }
    let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
      ($0.name, $0.password) = ("a", password)
    }
    #expect(try refusal(.userAdd, addition) == error)
    #expect(try refusal(.userChangePassword, change) == error)
  }

  @Test func aNewUsersHashThatEtcd34WouldTakeForNoPassword() throws {
    server.member.storeStatus.membership.versions.clusterVersion = "3.4.0"
    let request = Etcdserverpb_AuthUserAddRequest.with {
      ($0.name, $0.hashedPassword) = ("a", "aGFzaA==")
    }
    #expect(try refusal(.userAdd, request)?.hasSuffix("the password itself") == true)
  }

  @Test func aPermissionThatOlderMembersWouldMishandle() throws {
    var request = Etcdserverpb_AuthRoleGrantPermissionRequest.with { $0.name = "r" }
    #expect(try refusal(.roleGrantPermission, request) == EtcdError.permissionNotGiven.message)
    (request.perm.key, request.perm.rangeEnd) = (Data([2]), Data([1]))
    #expect(try refusal(.roleGrantPermission, request) == EtcdError.invalidAuthManagement.message)
    request.perm.rangeEnd = Data([3])
    request.name = String(repeating: "x", count: Backend.keyBytesMax + 1)
    #expect(try refusal(.roleGrantPermission, request) == EtcdError.nameTooLong.message)
  }

  @Test func aWatchWhoseClientLeavesWhileItsTokenIsLookedUp() throws {
    server.enableAuth()
    let request = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data([1]) }
    let rpc = try server.call(.watch, request, fields: [HTTPField("token", "abc.11")]).rpc
    server.cancel(rpc)
    server.services.auth.tokens.apply(
      .assigned(letters: "abc", index: 11, user: "root"), now: server.member.now)
    server.member.storeStatus.applied = 11
    server.catchUp()
    #expect(server.takeWatchStream() == nil && server.openRequests == 0)
  }
}
