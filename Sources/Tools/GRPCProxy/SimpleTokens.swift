import ApusBase
import EtcdClient

/// Keeps the simple tokens of active clients valid at the members to which they may have to move.
/// Loop thread only.
///
/// Each member forgets a simple token that it has not seen for `--auth-token-ttl`. etcd's proxy
/// prevents that by spreading a client's calls over all members.
struct SimpleTokens {
  private static let countMax = 100_000
  private static let lengthMax = 64

  /// The tokens that all members have seen in this interval.
  private var shown: Set<String> = []
  private var intervalEnd = Instant.zero

  mutating func noteUse(of token: String, with client: EtcdClient) {
    // A JWT is longer, and expires at a fixed time.
    guard token.utf8.count <= Self.lengthMax, shown.count < Self.countMax,
      shown.insert(token).inserted
    else { return }
    client.showToAllMembers(token: token)
  }

  mutating func tick(now: Instant) {
    if now >= intervalEnd { (shown, intervalEnd) = ([], now + ProxyLimits.refreshInterval) }
  }
}
