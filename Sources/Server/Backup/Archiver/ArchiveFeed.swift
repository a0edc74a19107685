public import ApusActors
public import ApusBase
public import RaftActor
import Synchronization

/// Passes what the store has applied to the ``ArchiverActor``.
///
/// Entries wait here for the archiver's next tick. A message for each batch would wake the
/// archiver's thread thousands of times a second, at the cost of the store's thread.
public final class ArchiveFeed: Sendable {
  /// The first batches do wake the archiver, so that a new cluster's backup begins with its first
  /// writes.
  private static let eagerBatches = 32

  private struct State {
    var waiting: [Archiver.Input] = []
    var count = 0
  }

  public let inbox = Inbox<ArchiverActor.Input>(name: "archiver")
  private let state = Mutex(State())

  public init() {}

  /// Keeps a reference to the entries; it copies none of them. Any thread.
  ///
  /// - Parameter began: when the store began to apply them. No client was answered before that.
  public func applied(_ entries: [Entry], revision: Int64, began: Instant) {
    guard !entries.isEmpty else { return }
    let time = (WallClock.now - (Instant.now - began)).archiveTime
    add(.applied(AppliedBatch(entries: entries, time: time, revision: revision), at: began))
  }

  /// The store has been replaced by a snapshot from the leader. Any thread.
  public func installed(_ index: LogIndex) { add(.installed(index)) }

  func take() -> [Archiver.Input] {
    state.withLock { state in
      defer { state.waiting = [] }
      return state.waiting
    }
  }

  private func add(_ input: Archiver.Input) {
    let count = state.withLock { state in
      state.waiting.append(input)
      state.count += 1
      return state.count
    }
    if count <= Self.eagerBatches { inbox.send(.tick) }
  }
}

extension Duration {
  /// For a time since 1970. Names have no room for a sign.
  var archiveTime: ArchiveTime { max(0, ArchiveTime(wholeMilliseconds)) }
}
