import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor

/// Finds out which user makes a call.
final class Callers {
  private let member: MemberView
  private var authenticator: Authenticator

  init(_ member: MemberView, _ auth: ServerAuth) {
    self.member = member
    authenticator = Authenticator(auth)
  }

  /// The caller for what the member must be able to do regardless of permissions.
  var root: AuthCaller { AuthCaller(username: "root", revision: member.storeStatus.auth.revision) }

  /// On whose behalf a call is made.
  ///
  /// A certificate names its holder also while authentication is off, as in etcd (`AuthInfoFromCtx` in v3_server.go):
  /// this member may have yet to hear that it is on.
  ///
  /// - Throws: ``TokenPending``, or ``EtcdError`` for a token that is not valid.
  func caller(of call: Call) throws -> AuthCaller {
    guard member.storeStatus.auth.isEnabled else {
      guard !call.showsToken, let name = call.certificateName else { return .anonymous }
      return authenticator.caller(certified: name, revision: member.storeStatus.auth.revision)
    }
    return try authenticator.caller(
      Credentials(of: call), of: call.method, state: member.storeStatus.auth,
      applied: member.storeStatus.applied, now: member.now)
  }

  /// The user of the call's token, unless that token is invalid or may have been revoked.
  func tokenHolder(of call: Call) -> AuthCaller? {
    guard call.showsToken, member.storeStatus.auth.isEnabled else { return nil }
    return try? authenticator.caller(
      Credentials(of: call), state: member.storeStatus.auth, applied: member.storeStatus.applied,
      now: member.now)
  }

  func requireUser(_ call: Call) throws {
    guard member.storeStatus.auth.isEnabled else { return }
    if try caller(of: call) == .anonymous { throw EtcdError.userEmpty }
  }

  /// The same for a request of the web UI, whose users always log in.
  func requireUser(_ exchange: HTTPExchange) throws(EtcdError) {
    let status = member.storeStatus
    guard status.auth.isEnabled else { return }
    guard let token = exchange.headers.first("authorization") else { throw .userEmpty }
    let caller = try? authenticator.caller(
      Credentials(token: token), state: status.auth, applied: status.applied, now: member.now)
    guard caller != nil else { throw .invalidAuthToken }
  }

  func requireRoot(_ call: Call) throws {
    guard member.storeStatus.auth.isEnabled else { return }
    try member.storeStatus.auth.checkAdmin(try caller(of: call))
  }
}

extension Credentials {
  init(of call: Call) {
    token = call.metadata("token") ?? call.metadata("authorization")
    certificateName = call.certificateName
  }
}

extension Call {
  /// A certificate logs nobody in over JSON, because a browser presents it without being asked to.
  /// And a call that another gateway has relayed bears that gateway's certificate.
  fileprivate var certificateName: AuthName? { isRelayed ? nil : connection?.certificateName }
}
