import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor

/// Who calls, and whether he may.
extension Turn {
  /// On whose behalf a call is made.
  ///
  /// A certificate names its holder also while authentication is off, as in etcd (`AuthInfoFromCtx` in v3_server.go):
  /// this member may have yet to hear that it is on.
  ///
  /// - Throws: ``TokenPending``, or ``EtcdError`` for a token that is not valid.
  func caller(of call: Call) throws -> AuthCaller {
    guard storeStatus.auth.isEnabled else {
      guard !call.showsToken, let name = call.certificateName else { return .anonymous }
      return authenticator.caller(certified: name, revision: storeStatus.auth.revision)
    }
    return try authenticator.caller(
      Credentials(of: call), state: storeStatus.auth, applied: storeStatus.applied, now: now)
  }

  func requireUser(_ call: Call) throws {
    guard storeStatus.auth.isEnabled else { return }
    if try caller(of: call) == .anonymous { throw EtcdError.userEmpty }
  }

  func requireRoot(_ call: Call) throws {
    guard storeStatus.auth.isEnabled else { return }
    try storeStatus.auth.checkAdmin(try caller(of: call))
  }
}

extension Credentials {
  init(of call: Call) {
    token = call.metadata("token") ?? call.metadata("authorization")
    certificateName = call.certificateName
  }
}

extension Call {
  /// What comes through the gateway for JSON bears the gateway's certificate, not the caller's.
  fileprivate var certificateName: AuthName? { isRelayed ? nil : connection?.certificateName }
}
