import ApusBase
import ApusCompatibility
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Authenticate, etcd's call for a token: the password is checked here, and the token comes into being in the log.
final class Logins {
  /// A login under way.
  private struct Login {
    let call: Call
    let name: String
    let password: String
  }

  private let pipeline: RequestPipeline
  private let passwords: PasswordJobs
  private let provider: ServerAuth.Provider
  /// A member of etcd 3.5.0 to 3.5.2 is there, which counts tokens from their own entry.
  var countsFromEntry = false

  init(_ pipeline: RequestPipeline, passwords: PasswordJobs, provider: ServerAuth.Provider) {
    self.pipeline = pipeline
    self.passwords = passwords
    self.provider = provider
  }

  func authenticate(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_AuthenticateRequest(copying: message)
    let login = Login(call: call, name: request.name, password: request.password)
    // What is known of the user here must not be older than the call.
    pipeline.reads.catchUp(for: call) { try self.checkPassword(login) }
  }

  private func checkPassword(_ login: Login) throws {
    let state = pipeline.member.storeStatus.auth
    let hash = try state.passwordHash(of: AuthName(login.name))
    login.call.begin(.password)
    try passwords.verify(login.password, hash) { isRight in
      guard isRight else { return login.call.fail(.authFailed) }
      login.call.attempt { try self.propose(login, checkedAt: state.revision) }
    }
  }

  private func propose(_ login: Login, checkedAt revision: UInt64) throws {
    let request = Etcdserverpb_InternalAuthenticateRequest.with {
      $0.name = login.name
      if case .simple = provider { $0.simpleToken = SimpleTokens.randomLetters() }
    }
    login.call.begin(.raft)
    try pipeline.writes.propose(.authenticate, try request.serializedBytes()) { outcome in
      guard case .message(let message) = outcome else {
        return Waiter.call(login.call).answer(outcome)
      }
      self.pipeline.member.refreshStatus()
      login.call.attempt {
        // The password may have been changed between check and entry.
        guard self.pipeline.member.storeStatus.auth.revision == revision else {
          return try self.checkPassword(login)
        }
        try self.answer(login, message, revision)
      }
    }
  }

  private func answer(_ login: Login, _ message: Bytes, _ revision: UInt64) throws {
    var response = try Etcdserverpb_AuthenticateResponse(serializedBytes: message)
    switch provider {
    case .none: throw EtcdError.authFailed
    case .simple:
      let countsFromEntry =
        countsFromEntry || pipeline.member.storeStatus.membership.versions.hasOldAuth
      if !countsFromEntry { response.token = SimpleTokens.countedBeforeEntry(response.token) }
      login.call.reply(response)
    case .jwt(let tokens):
      let id = pipeline.member.storeStatus.auth.passwordID(of: AuthName(login.name))
      login.call.begin(.password)
      try passwords.run(.sign(tokens, user: login.name, revision: revision, passwordID: id)) {
        result in
        guard case .signed(let signed) = result else { return }
        login.call.attempt {
          response.token = try signed.get()
          login.call.reply(response)
        }
      }
    }
  }
}

extension SimpleTokens {
  /// The number behind the letters is the entry's for members before 3.5.3, and later that of the entry before.
  static func countedBeforeEntry(_ token: String) -> String {
    guard let dot = token.lastIndex(of: "."),
      let index = LogIndex(token[token.index(after: dot)...])
    else { return token }
    return "\(token[..<dot]).\(index - 1)"
  }

  /// The secret part of a token, from the system's source of randomness.
  static func randomLetters() -> String {
    let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
    var random = SystemRandomNumberGenerator()
    return String((0..<16).map { _ in letters[Int.random(in: letters.indices, using: &random)] })
  }
}
