import ApusBase

/// Whose a request is, where clients take turns.
public enum ClientIdentity: Hashable, Sendable {
  case user(AuthName)
  /// Somebody without a user's name, by the number of the connection, or one for all that show the same certificate.
  case connection(UInt64)

  public init(_ caller: AuthCaller?, _ connection: UInt64) {
    if let caller, !caller.isAnonymous {
      self = .user(caller.name)
    } else {
      self = .connection(connection)
    }
  }
}
