public import ApusBase
import Synchronization

/// Simple tokens: random letters that an entry of the log has tied to a user, so that every member
/// knows them. Each member forgets those that were not used there for a while, and all at a restart.
///
/// A token's text is its letters, a dot and a number. Members before 3.5.3 take the index of the entry,
/// later ones the one before it: both are understood.
public struct SimpleTokens: Sendable {
  public enum Lookup: Equatable, Sendable {
    case user(AuthName)
    /// The entry that assigns the token may still have to be applied here.
    case unknownYet
    case invalid
  }

  private struct Entry {
    var user: AuthName
    var index: LogIndex
    var usedAt: Instant
  }

  private var entries: [String: Entry] = [:]
  private var lettersOfUser: [AuthName: Set<String>] = [:]
  private var nextExpiry = Instant.zero
  private let ttl: Duration

  /// - Parameter ttl: time without use after which a token is forgotten.
  public init(ttl: Duration) { self.ttl = ttl }

  public var count: Int { entries.count }

  /// - Parameter index: of the entry that says so.
  public mutating func assign(
    _ letters: String, index: LogIndex, to user: AuthName, now: Instant
  ) {
    remove(letters)
    entries[letters] = Entry(user: user, index: index, usedAt: now)
    lettersOfUser[user, default: []].insert(letters)
  }

  /// Finds a token's user and lengthens the token's life.
  /// - Parameter applied: the last entry applied when the caller looked, before this call.
  public mutating func lookUp(_ token: String, applied: LogIndex, now: Instant) -> Lookup {
    let parts = token.split(separator: ".", omittingEmptySubsequences: false)
    guard parts.count == 2, let number = LogIndex(parts[1]), number < .max else { return .invalid }
    let letters = String(parts[0])
    guard let entry = entries[letters] else {
      return applied <= number ? .unknownYet : .invalid
    }
    guard number == entry.index || number + 1 == entry.index, now - entry.usedAt < ttl else {
      return .invalid
    }
    entries[letters]?.usedAt = now
    return .user(entry.user)
  }

  public mutating func remove(ofUser user: AuthName) {
    for letters in lettersOfUser.removeAndShrink(user) ?? [] { remove(letters) }
  }

  public mutating func removeAll() { (entries, lettersOfUser) = ([:], [:]) }

  /// Forgets what was not used for too long.
  public mutating func expire(now: Instant) {
    guard now >= nextExpiry else { return }
    for letters in entries.compactMap({ now - $1.usedAt >= ttl ? $0 : nil }) { remove(letters) }
    // A lookup checks the time itself, so expired tokens can be collected in batches.
    nextExpiry = now + ttl / 10
  }

  private mutating func remove(_ letters: String) {
    guard let user = entries.removeAndShrink(letters)?.user else { return }
    lettersOfUser[user]?.remove(letters)
    if lettersOfUser[user]?.isEmpty == true { lettersOfUser.removeAndShrink(user) }
  }
}

/// The tokens of a member: the store assigns them as it applies entries, the client server looks them up.
///
/// A table under a lock rather than messages between the two: a token has to be known here before anybody can see
/// the entry that assigned it as applied.
public final class SharedTokens: Sendable {
  private let tokens: Mutex<SimpleTokens>

  public init(ttl: Duration) { tokens = Mutex(SimpleTokens(ttl: ttl)) }

  public func change<Result: Sendable>(
    _ body: (inout SimpleTokens) -> sending Result
  ) -> Result {
    tokens.withLock { body(&$0) }
  }

  public func apply(_ event: TokenEvent, now: Instant) {
    tokens.withLock { tokens in
      switch event {
      case .assigned(let letters, let index, let user):
        tokens.assign(letters, index: index, to: user, now: now)
      case .userChanged(let user): tokens.remove(ofUser: user)
      case .disabled: tokens.removeAll()
      }
    }
  }
}

/// What an applied entry means for tokens.
public enum TokenEvent: Equatable, Sendable {
  case assigned(letters: String, index: LogIndex, user: AuthName)
  /// The user is gone or has another password.
  case userChanged(AuthName)
  case disabled
}
