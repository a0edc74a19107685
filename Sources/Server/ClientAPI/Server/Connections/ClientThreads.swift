import ApusBase
import Synchronization

/// Assigns new connections to the member's client servers (`--io-threads`). Server 0 shares Raft's
/// thread, which saves two thread handoffs per call. Every other server has its own thread.
///
/// A connection never moves to another server. Any thread may use this object.
public final class ClientThreads: Sendable {
  /// The CPU utilization at which a thread counts as busy.
  static let busyShare = 0.7
  /// After this long at low CPU use, the additional threads get no new connections.
  static let calmTime: Duration = .seconds(600)
  /// With fewer CPUs, Raft, the WAL and the store leave no CPU time for additional threads.
  private static let processorsMin = 4

  private struct State {
    /// Servers 1 to `spread` get new connections round-robin. If it is 0, server 0 gets them all.
    var spread: Int
    var turn = 0
    /// The last reported CPU utilization of each server's thread.
    var shares: [Double]
    var neededAt = Instant.zero
  }

  /// Servers besides the first.
  public let extraCount: Int
  private let followsLoad: Bool
  private let state: Mutex<State>
  private let used: Atomic<Int>
  /// The number of open connections across all servers.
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

  /// The number of servers in use. Those with this index or a higher one have never had a client.
  var usedCount: Int { used.load(ordering: .acquiring) }

  func nextServer() -> Int {
    state.withLock { state in
      guard state.spread > 0 else { return 0 }
      defer { state.turn += 1 }
      return 1 + state.turn % state.spread
    }
  }

  /// Records the CPU utilization of a server's thread since its last report.
  ///
  /// - Returns: the number of threads that get new connections, if it has changed.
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
