import ApusBase
import ApusCompatibility
import EtcdAPI
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// The cluster version is 3.0 until every founder has responded.
@Test(arguments: ["3.0.0", "3.4.0"]) func besideEtcd34OnlyWhatItReadsIsLogged(version: String)
  throws
{
  let server = try TestServer()
  server.member.storeStatus.membership.versions.clusterVersion = version
  server.member.storeStatus.membership.versions.rule = .oldest(Release(3, 4, 23))
  try server.call(.authStatus, Etcdserverpb_AuthStatusRequest())
  let hashed = Etcdserverpb_AuthUserChangePasswordRequest.with {
    ($0.name, $0.hashedPassword) = ("a", "aGFzaA==")
  }
  #expect(
    try server.call(.userChangePassword, hashed).client.error?.hasSuffix("the password itself")
      == true)
  try server.call(
    .userAdd, Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = ("a", "pw") })
  let entries = try server.takeProposals().map {
    try Etcdserverpb_InternalRaftRequest(serializedBytes: $0.data)
  }
  try #require(entries.count == 1)
  #expect(entries[0].authUserAdd.password == "pw" && entries[0].authUserAdd.hasOptions)
}
