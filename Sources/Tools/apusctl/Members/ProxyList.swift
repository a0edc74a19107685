import ApusCommandKit
import EtcdAPI

extension Etcdserverpb_MemberListResponse {
  /// The gRPC proxies of Apus and etcd list themselves in place of the members, without IDs.
  var listsProxies: Bool { members.contains { $0.id == 0 } }

  /// For commands that would take the proxies for members that are down.
  func ofMembers() throws(CommandFailure) -> Self {
    guard listsProxies else { return self }
    throw CommandFailure(
      CommandFailure.Code.error,
      "the endpoint is a gRPC proxy, which hides the members; name only members in --endpoints")
  }
}
