public import ApusBase
import Synchronization

/// The records whose values have failed verification since the store was opened. Any thread.
///
/// Their other fields are intact, so the store goes on and refuses only what needs these values.
public final class DamagedValues: Sendable {
  private struct State {
    var revisions: Set<Revision> = []
    var newest: BackendError?
  }

  private let state = Mutex(State())

  func note(_ revision: Revision, _ error: BackendError) {
    state.withLock { if $0.revisions.insert(revision).inserted { $0.newest = error } }
  }

  /// Nil if there are none.
  public var summary: ValueDamage? {
    state.withLock { state in
      guard let newest = state.newest, !state.revisions.isEmpty else { return nil }
      return ValueDamage(count: state.revisions.count, newest: newest)
    }
  }

  /// Forgets the records that the store no longer has.
  public func forget(where isGone: (Revision) -> Bool) {
    // Outside the lock, because reading a record may note it.
    let gone = state.withLock { $0.revisions }.filter(isGone)
    state.withLock { $0.revisions.subtract(gone) }
  }
}

/// What a member knows about damaged values in its store.
public struct ValueDamage: Equatable, Sendable {
  public let count: Int
  /// Names the file and the place of the one that was found last.
  public let newest: BackendError

  /// For `/health`, which anybody may read: it names no file.
  public var healthReason: String { "STORE DAMAGED: damaged values: \(count)" }
}
