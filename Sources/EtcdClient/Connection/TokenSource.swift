// Logging in, and the resulting token.

import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import SwiftProtobuf

/// Logs in before the first call, and again when a member refuses the token. Loop thread only,
/// checked; hence the unchecked conformance.
final class TokenSource: @unchecked Sendable {
  /// How many new tokens in a row may be refused before a call fails.
  static let loginsMax = 5
  /// A login is shared by calls with different deadlines, so it has a timeout of its own.
  private static let loginTimeout: Duration = .seconds(30)
  /// etcd 3.4 and 3.5 pass some errors of their auth package on untranslated, as in `Snapshot`.
  private static let refusals: Set<String> = [
    EtcdError.invalidAuthToken.message, EtcdError.authRevisionOld.message,
    EtcdError.userEmpty.message, "auth: invalid auth token", "auth: revision in header is old",
    "auth: user name is empty",
  ]

  private(set) var token: String?
  private(set) var needsLogin = false
  /// Nil without a password.
  private let login: CallRequest?
  private let hasCertificate: Bool
  /// The attempts that wait for the current login. Empty if none is in progress.
  private var waiting: [CallAttempt] = []

  init(_ configuration: EtcdClient.Configuration) {
    hasCertificate = configuration.tls?.hasCertificate ?? false
    switch configuration.credentials {
    case .password(let user, let password):
      let request = Etcdserverpb_AuthenticateRequest.with {
        ($0.name, $0.password) = (user, password)
      }
      login = CallRequest(.authenticate, request.payload)
      needsLogin = true
    case .token(let token):
      login = nil
      self.token = token
    case nil: login = nil
    }
  }

  /// Whether an error says that the token is missing or no longer valid.
  static func isRefusal(_ message: String) -> Bool { refusals.contains(message) }

  /// The metadata of every call but the login.
  var fields: [HTTPField] { token.map { [HTTPField("token", $0)] } ?? [] }

  /// Stores the result of a login. Nil means that authentication is disabled.
  func accept(_ token: String?) {
    self.token = token
    // Once authentication is enabled, a call without a token is refused, which leads to a login.
    // But with a client certificate it would run as the certificate's user instead.
    needsLogin = token == nil && hasCertificate
  }

  /// Makes the next attempt log in, unless the refused token has been replaced already.
  ///
  /// - Returns: false if the client has no password to get another token with.
  func discard(_ refused: String?) -> Bool {
    guard login != nil else { return false }
    if refused == token { needsLogin = true }
    return true
  }

  /// Dispatches `attempt` after a login, or ends it with the login's error.
  func logIn(for attempt: CallAttempt, with pool: ChannelPool) {
    pool.loop.preconditionOnLoop()
    waiting.append(attempt)
    guard waiting.count == 1, var request = login else { return }
    request.deadline = Instant.now + Self.loginTimeout
    CallOperation(pool: pool, unary: request) { self.loggedIn($0, pool) }.begin()
  }

  private func loggedIn(_ outcome: CallOperation.Outcome, _ pool: ChannelPool) {
    let attempts = waiting.filter { !$0.isEnded }
    waiting = []
    switch outcome {
    case .success(let bytes):
      accept((try? Etcdserverpb_AuthenticateResponse(serializedBytes: bytes))?.token)
    case .failure(let error) where error.matches(.authNotEnabled): accept(nil)
    case .failure(let error) where error.code == .unavailable || error.code == .deadlineExceeded:
      // The calls keep waiting until their own deadlines.
      for attempt in attempts { logIn(for: attempt, with: pool) }
      return
    case .failure(let error):
      for attempt in attempts { attempt.end(error.status) }
      return
    }
    for attempt in attempts { pool.dispatch(attempt) }
  }
}
