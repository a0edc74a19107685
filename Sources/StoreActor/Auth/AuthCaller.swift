import ApusBase
public import ApusCompatibility

/// On whose behalf a request is made.
public struct AuthCaller: Equatable, Sendable {
  /// What vouches for the name, and so for how long.
  public enum Proof: Sendable {
    /// A signed token, or an entry of the log: until users or roles change.
    case revision
    /// Until a password changes or a user goes.
    case simpleToken
    /// Whatever becomes of users and roles.
    case certificate
  }

  /// Nobody: no token and no certificate.
  public static var anonymous: AuthCaller { AuthCaller(name: AuthName(Bytes()), revision: 0) }
  public var name: AuthName
  /// The revision of users and roles that the caller's identity was established under; 0 = nobody.
  public var revision: UInt64
  public let proof: Proof
  /// Its permissions are not checked. Only the replay of an older backup has such callers.
  public private(set) var isTrusted = false

  public init(name: AuthName, revision: UInt64, proof: Proof = .revision) {
    self.name = name
    self.revision = revision
    self.proof = proof
  }

  public init(username: String, revision: UInt64) {
    self.init(name: AuthName(username), revision: revision)
  }

  /// The user of a call that has been admitted before, and that outlasts its token.
  public init(established name: AuthName, proof: Proof = .revision) {
    self.init(name: name, revision: .max, proof: proof)
  }

  public var isAnonymous: Bool { revision == 0 }

  /// What an entry says in the place of ``revision``. etcd 3.4 to 3.7 refuse only older ones (`isOpPermitted` in
  /// auth/store.go), and its clients do not try again without a password.
  ///
  /// Where older members leave rights to the one that proposes, the entry must not outlast the rights that it has seen.
  public func revisionInLog(under rules: Behaviour) -> UInt64 {
    proof == .certificate && rules == .complete ? .max : revision
  }

  var trusted: AuthCaller {
    var caller = self
    caller.isTrusted = true
    return caller
  }
}
