import ApusBase
import Synchronization

/// Which of a member's servers gets the next connection (`--io-threads`). Server 0 shares its thread with Raft, which
/// saves each call two hand-overs; every other has a thread of its own. Any thread.
///
/// A connection stays with the server that it came to.
public final class ClientThreads: Sendable {
  /// The share of a processor from which a thread counts as busy.
  static let busyShare = 0.7
  /// After which threads that are not needed get no more connections.
  static let calmTime: Duration = .seconds(600)
  /// With fewer, Raft, the log and the store leave nothing to further threads.
  private static let processorsMin = 4

  private struct State {
    /// Servers 1 to this take connections in turns; none: server 0 takes them.
    var spread: Int
    var turn = 0
    /// Of each server's thread, at its last report.
    var shares: [Double]
    var neededAt = Instant.zero
  }

  /// Servers besides the first.
  public let extraCount: Int
  private let followsLoad: Bool
  private let state: Mutex<State>
  private let used: Atomic<Int>
  /// Open at all servers.
  let connections = Atomic<Int>(0)

  /// - Parameter wanted: threads that serve clients; 0 = by load.
  public init(wanted: Int, processors: Int) {
    followsLoad = wanted == 0
    let possible = processors < Self.processorsMin ? 1 : processors / 2
    let count = min(followsLoad ? possible : wanted, RequestIDGenerator.originsMax - 1)
    extraCount = count == 1 ? 0 : count
    let spread = followsLoad ? 0 : extraCount
    state = Mutex(State(spread: spread, shares: Array(repeating: 0, count: extraCount + 1)))
    used = Atomic(spread + 1)
  }

  /// Servers from this one on never had a client.
  var usedCount: Int { used.load(ordering: .acquiring) }

  func nextServer() -> Int {
    state.withLock { state in
      guard state.spread > 0 else { return 0 }
      defer { state.turn += 1 }
      return 1 + state.turn % state.spread
    }
  }

  /// A server's thread has used this share of a processor since its last report.
  ///
  /// - Returns: how many threads take connections, if that has changed.
  func report(share: Double, of server: Int, now: Instant) -> Int? {
    guard followsLoad else { return nil }
    return state.withLock { state in
      let before = state.spread
      state.shares[server] = share
      if state.shares.reduce(0, +) >= Self.busyShare { state.neededAt = now }
      if share >= Self.busyShare, server > 0 || before == 0 {
        state.spread = min(max(2, before + 1), extraCount)
        used.max(state.spread + 1, ordering: .releasing)
      } else if now - state.neededAt >= Self.calmTime {
        state.spread = 0
      }
      return state.spread == before ? nil : max(1, state.spread)
    }
  }
}
