import ApusBase
import EtcdAPI
public import StoreActor

/// What a client shows of itself, whichever way it came.
struct Credentials {
  /// As received; a `Bearer ` prefix may stand before it. nil = none was sent.
  var token: String?
  /// Of the verified client certificate.
  var certificateName: AuthName?
}

/// The token may be one that this member has yet to hear of: ask again once it has caught up.
struct TokenPending: Error {}

/// How callers are told apart, and with what.
public struct ServerAuth: Sendable {
  public enum Provider: Sendable {
    case simple
    case jwt(JSONWebTokens)
    case none
  }

  public let provider: Provider
  public let tokens: SharedTokens
  public let workers: PasswordWorkers
  public let bcryptCost: Int
  /// Whether the name in a client's certificate stands for a user (`--client-cert-auth`).
  public let usesCertificateNames: Bool

  public init(
    provider: Provider, tokens: SharedTokens, workers: PasswordWorkers, bcryptCost: Int,
    usesCertificateNames: Bool
  ) {
    self.provider = provider
    self.tokens = tokens
    self.workers = workers
    self.bcryptCost = bcryptCost
    self.usesCertificateNames = usesCertificateNames
  }
}

extension ServerAuth.Provider {
  /// The kind of token and the public key, which must be the same on all members.
  public var metricLabels: [String] {
    switch self {
    case .simple: ["simple", ""]
    case .jwt(let tokens): [tokens.method.rawValue, tokens.fingerprint]
    case .none: ["none", ""]
    }
  }

  public init(_ options: AuthTokenOptions) throws(AuthTokenOptions.Failure) {
    switch options {
    case .simple: self = .simple
    case .jwt(let options): self = .jwt(try JSONWebTokens(options))
    case .none: self = .none
    }
  }
}

/// Finds out who a caller is. Owned by the client server.
struct Authenticator {
  /// Tokens whose signature was found good lately; to check one again costs 100 us.
  private var verified: [String: JSONWebTokens.Verified] = [:]
  private static let verifiedMax = 4096
  private static let bearer = "Bearer "

  let auth: ServerAuth

  init(_ auth: ServerAuth) { self.auth = auth }

  /// - Parameters:
  ///   - state: users and roles as this member knows them.
  ///   - applied: the last entry applied here, looked up before the call.
  ///   - method: nil refuses every token that may have been revoked.
  /// - Throws: ``TokenPending``, or the refusal as ``EtcdError``.
  mutating func caller(
    _ credentials: Credentials, of method: APIMethod? = nil, state: AuthState, applied: LogIndex,
    now: Instant
  ) throws -> AuthCaller {
    if var token = credentials.token {
      if token.hasPrefix(Self.bearer) { token.removeFirst(Self.bearer.count) }
      return try caller(token: token, of: method, state, applied: applied, now: now)
    }
    return caller(certified: credentials.certificateName, revision: state.revision)
  }

  func caller(certified name: AuthName?, revision: UInt64) -> AuthCaller {
    guard auth.usesCertificateNames, let name else { return .anonymous }
    return AuthCaller(name: name, revision: revision, proof: .certificate)
  }

  private mutating func caller(
    token: String, of method: APIMethod?, _ state: AuthState, applied: LogIndex, now: Instant
  ) throws -> AuthCaller {
    switch auth.provider {
    case .none: throw EtcdError.invalidAuthToken
    case .simple:
      let found = auth.tokens.change { $0.lookUp(token, applied: applied, now: now) }
      switch found {
      case .user(let name):
        return AuthCaller(name: name, revision: state.revision, proof: .simpleToken)
      case .unknownYet: throw TokenPending()
      case .invalid: throw EtcdError.invalidAuthToken
      }
    case .jwt(let tokens):
      let claims = try verify(token, with: tokens)
      // etcd compares the revision only for access to keys (`IsAdminPermitted` in auth/store.go does
      // not). Scripts rely on that to make several changes, so other changes leave the token valid.
      guard !state.hasRevoked(tokenOf: claims.caller, passwordID: claims.passwordID),
        !state.mayHaveRevoked(tokenOf: claims.caller, passwordID: claims.passwordID)
          || method?.acceptsDoubtfulTokens == true
      else {
        throw EtcdError.authRevisionOld
      }
      return claims.caller
    }
  }

  private mutating func verify(_ token: String, with tokens: JSONWebTokens) throws
    -> JSONWebTokens.Verified
  {
    let seconds = WallClock.seconds
    if let known = verified[token] {
      if Double(seconds) < known.expires { return known }
      verified[token] = nil
    }
    guard let new = tokens.verify(token, now: seconds) else { throw EtcdError.invalidAuthToken }
    if verified.count >= Self.verifiedMax { verified.removeAll(keepingCapacity: true) }
    verified[token] = new
    return new
  }
}
