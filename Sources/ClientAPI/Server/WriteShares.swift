import ApusBase
import StoreActor

/// How much each client has on its way through the log, and whether that is too much beside others.
///
/// Whoever writes, or reads what is current, waits for all that is ahead of it in the log. So a client may fill the
/// window only while nobody else asks.
struct WriteShares {
  /// Of one client.
  final class Share {
    fileprivate(set) var writes = 0
    fileprivate(set) var bytes = 0

    func add(bytes count: Int) {
      writes += 1
      bytes += count
    }

    func remove(bytes count: Int) {
      writes -= 1
      bytes -= count
    }
  }

  /// A short write costs the members as much as so many bytes of a long one.
  private static let bytesPerWrite = 2 << 10
  private static let sharesPerWindow = 8
  /// A client that has asked counts as being there for so long.
  private static let presence: Duration = .seconds(1)

  private let bytesMax: Int
  private var shares: [ClientIdentity: Share] = [:]
  /// Writes come connection by connection.
  private var latest: (client: ClientIdentity, share: Share)?
  private var lastAsker: ClientIdentity?
  /// When one client last asked after another.
  private var contestedAt: Instant?

  init(windowBytes: Int) { bytesMax = windowBytes / Self.sharesPerWindow }

  /// A client wants something that writes of others would hold up.
  mutating func asked(by client: ClientIdentity, now: Instant) {
    guard client != lastAsker else { return }
    if lastAsker != nil { contestedAt = now }
    lastAsker = client
  }

  mutating func share(of client: ClientIdentity) -> Share {
    if let latest, latest.client == client { return latest.share }
    let share = shares[client] ?? begin(client)
    latest = (client, share)
    return share
  }

  private mutating func begin(_ client: ClientIdentity) -> Share {
    let share = Share()
    shares[client] = share
    return share
  }

  /// Whether one more write of its client may go into the log. The first always may, however long.
  func hasRoom(_ share: Share, now: Instant) -> Bool {
    if share.writes == 0 || max(share.bytes, share.writes * Self.bytesPerWrite) < bytesMax {
      return true
    }
    return contestedAt.map { now - $0 >= Self.presence } ?? true
  }

  /// Forgets those who have nothing on its way.
  mutating func prune() {
    guard !shares.isEmpty else { return }
    shares = shares.filter { $0.value.writes > 0 }
    latest = nil
  }
}
