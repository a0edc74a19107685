import ApusBase
import EtcdClient

/// Keeps the simple tokens of active clients valid at the members to which they may have to move.
/// Loop thread only.
///
/// Each member forgets a simple token that it has not seen for `--auth-token-ttl`. etcd's proxy
/// prevents that by spreading a client's calls over all members.
final class SimpleTokens {
  private static let countMax = 100_000
  private static let lengthMax = 64

  /// The tokens that were shown in this interval, with the members that have refused them. These
  /// are not asked again, because each refusal is a line in their audit log.
  private var shown: [String: Set<Endpoint>] = [:]
  private var shownBefore: [String: Set<Endpoint>] = [:]
  private var intervalEnd = Instant.zero

  func noteUse(of token: String, with client: EtcdClient) {
    // A JWT is longer, and expires at a fixed time.
    guard token.utf8.count <= Self.lengthMax, shown.count < Self.countMax, shown[token] == nil
    else { return }
    let refusing = shownBefore[token] ?? []
    shown[token] = refusing
    client.show(token: token, except: refusing) { [self] in shown[token]?.insert($0) }
  }

  func tick(now: Instant) {
    guard now >= intervalEnd else { return }
    (shownBefore, shown, intervalEnd) = (shown, [:], now + ProxyLimits.refreshInterval)
  }
}
