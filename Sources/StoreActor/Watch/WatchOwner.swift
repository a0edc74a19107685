import ApusBase

/// The client whose login and read permission a watcher depends on.
public struct WatchOwner: Sendable {
  enum Standing {
    case permitted
    /// The permission may return.
    case denied
    /// Only a new login can show that the client is a user who has the permission.
    case loginEnded
  }

  private enum Login {
    /// The watcher began while authentication was disabled. The name is empty or that of a
    /// certificate, although the client may have another user's password.
    case none
    case certificate
    /// The revision of users and roles when the watcher began, and the user's password hash then.
    case token(revision: UInt64, password: Bytes?)
  }

  let name: AuthName
  private var login: Login

  init(_ caller: AuthCaller, _ auth: AuthState) {
    name = caller.name
    if !auth.isEnabled {
      login = .none
    } else if caller.proof == .certificate {
      login = .certificate
    } else {
      login = .token(revision: auth.revision, password: auth.user(name)?.password)
    }
  }

  /// Judges the owner after a change of users or roles.
  mutating func standing(on range: KeyRange, _ auth: AuthState) -> Standing {
    guard auth.isEnabled else { return .permitted }
    let mayRead = (try? auth.check(AuthCaller(established: name), .read, range)) != nil
    switch login {
    case .none:
      guard mayRead else { return .loginEnded }
      login = .certificate
    case .certificate: break
    case .token(let revision, let password):
      // While the user lacks the permission, a new login would only end in a refusal.
      let isReplaced =
        auth.hasDeleted(AuthCaller(name: name, revision: revision))
        || auth.user(name)?.password != password
      if mayRead, isReplaced { return .loginEnded }
    }
    return mayRead ? .permitted : .denied
  }
}
