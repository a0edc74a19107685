public import ApusBase
import Synchronization

/// The records whose values have failed verification since the store was opened. Any thread.
///
/// Their other fields are intact, so the store goes on and refuses only what needs these values.
public final class DamagedValues: Sendable {
  private struct State {
    var revisions: Set<Revision> = []
    var newest: BackendError?
    /// Mended in the file, but an older read view still shows the damage.
    var mended: Set<Revision> = []
    /// Those whose bytes may be intact.
    var unreadable: Set<Revision> = []
    var hasIntactPeer = false
  }

  private let state = Mutex(State())

  func note(_ revision: Revision, _ error: BackendError) {
    state.withLock { state in
      if state.revisions.insert(revision).inserted { state.newest = error }
      if case .unreadable = error { state.unreadable.insert(revision) }
    }
  }

  var unreadable: Set<Revision> {
    state.withLock { state in
      state.unreadable.formIntersection(state.revisions)
      return state.unreadable
    }
  }

  /// Nil if there are none.
  public var summary: ValueDamage? {
    state.withLock { state in
      guard let newest = state.newest, !state.revisions.isEmpty else { return nil }
      return ValueDamage(
        count: state.revisions.count, newest: newest, hasIntactPeer: state.hasIntactPeer)
    }
  }

  /// The records for which a copy is needed, in no order.
  public var unmended: [Revision] { state.withLock { Array($0.revisions.subtracting($0.mended)) } }

  /// See ``ValueDamage/hasIntactPeer``.
  public func note(hasIntactPeer: Bool) { state.withLock { $0.hasIntactPeer = hasIntactPeer } }

  func noteMended(_ revisions: [Revision]) {
    state.withLock { $0.mended.formUnion($0.revisions.intersection(revisions)) }
  }

  /// Forgets the mended records. If there were any, the caller must renew its read view.
  public func forgetMended() -> Bool {
    state.withLock { state in
      defer { state.mended = [] }
      state.revisions.subtract(state.mended)
      return !state.mended.isEmpty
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
  /// Whether another voter is known to serve all keys. Only then should clients be sent away.
  public let hasIntactPeer: Bool

  package init(count: Int, newest: BackendError, hasIntactPeer: Bool) {
    self.count = count
    self.newest = newest
    self.hasIntactPeer = hasIntactPeer
  }

  /// For `/health`, which anybody may read: it names no file.
  public var healthReason: String { "STORE DAMAGED: damaged values: \(count)" }
}
