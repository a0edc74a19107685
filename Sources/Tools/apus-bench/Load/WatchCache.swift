import ApusBase
import EtcdClient
import FoundationEssentials
import Synchronization

/// The watches of one Kubernetes API server. They resume at another member when theirs fails.
final class WatchCache: Sendable {
  private static let busyResources = ["leases", "minions"]
  private static let quietResources = (3...57).map { "resource\($0)" }
  /// How long the watches may take to catch up after the last write.
  private static let patience: Duration = .seconds(30)

  private final class Received: Sendable {
    let state = Mutex((latencies: Latencies(), problems: [String]()))
  }

  private let client: EtcdClient
  private let first: Int64
  private let received = Received()
  private let watches: [Task<Void, Never>]

  init(_ client: EtcdClient, prefix: String, from first: Int64) {
    self.client = client
    self.first = first
    let busy = Self.busyResources.map { [received] resource in
      let changes = client.watch(
        .prefix("\(prefix)\(resource)/"), from: first, returnsPrevious: true)
      return Task {
        do {
          for try await change in changes {
            // The value begins with the time at which its write was due.
            let due = change.value.data.prefix(8).reversed().reduce(UInt64(0)) {
              $0 << 8 | UInt64($1)
            }
            let latency = max(.zero, Instant.now - Instant(nanoseconds: due))
            received.state.withLock { $0.latencies.record(latency) }
          }
        } catch {
          if !Task.isCancelled { received.state.withLock { $0.problems.append("watch: \(error)") } }
        }
      }
    }
    watches =
      busy
      + Self.quietResources.map { resource in
        Task {
          // A quiet watch resumes at an old revision, which may be compacted. An API server then
          // starts again at the current one.
          while !Task.isCancelled {
            do { for try await _ in client.watch(.prefix("\(prefix)\(resource)/")) {} } catch {}
            try? await Task.sleep(for: .seconds(1))
          }
        }
      }
  }

  /// Waits until every revision up to `last`, if known, has produced its event, then ends the watches.
  func finish(at last: Int64?) async -> (latencies: Latencies, problems: [String]) {
    let deadline = Instant.now + Self.patience
    let expected = last.map { Int($0 - first + 1) } ?? 0
    var missing: Int { expected - received.state.withLock { $0.latencies.count } }
    while missing > 0, Instant.now < deadline { try? await Task.sleep(for: .milliseconds(50)) }
    for watch in watches { watch.cancel() }
    client.close()
    var result = received.state.withLock { $0 }
    if missing > 0 {
      result.problems.append(
        "\(missing) revisions had no event: a watch is behind, or another client writes")
    }
    return result
  }
}
