import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import EtcdAPI

/// Checks the caller of each call that older etcd releases allow to anybody, and explains refusals
/// in the server log. The clients concerned worked before a migration, and their own errors do not
/// point to the cause.
final class LegacyCallGuard {
  private static let warningInterval: Duration = .seconds(60)

  private var nextWarningAt: [APIMethod: Instant] = [:]

  func admit(_ call: Call, needsRoot: Bool = false) throws {
    let (member, callers) = (call.pipeline.member, call.pipeline.callers)
    let isAllowed = call.method.legacyCall.map(member.settings.legacyCalls.contains) ?? false
    do {
      // The flag lowers the requirement by one step: from root to any user, or from that to none.
      if needsRoot || !isAllowed { try callers.requireUser(call) }
      if needsRoot, !isAllowed { try callers.requireRoot(call) }
    } catch let error as EtcdError where error == .userEmpty || error == .permissionDenied {
      let lacksLogin = error == .userEmpty
      report(call, lacksLogin, allowedBy: needsRoot && lacksLogin ? nil : call.method.legacyCall)
      throw error
    }
  }

  private func report(_ call: Call, _ lacksLogin: Bool, allowedBy kind: LegacyCall?) {
    let member = call.pipeline.member
    var advice = lacksLogin ? "make the client log in first" : "grant the role"
    if let kind {
      count(kind.rawValue, in: member.metrics.clients)
      advice += ", or set --auth-legacy-calls=\(kind.rawValue)"
    } else if call.method == .leaseKeepAlive {
      count("lease-keepalive", in: member.metrics.clients)
      advice += "; if the client is etcd's grpc-proxy, replace it with apus grpc-proxy"
    }
    guard member.now >= nextWarningAt[call.method] ?? .zero else { return }
    nextWarningAt[call.method] = member.now + Self.warningInterval
    let refused =
      switch call.method {
      case .memberList: "the member list"
      case .compact: "a compaction"
      default: "a call"
      }
    let client = lacksLogin ? "a client without a login" : "a user without the root role"
    member.log.warn(
      "refused \(refused) to \(client), which older etcd releases allow",
      ("method", call.method.path), ("client", call.clientName),
      ("remote-addr", call.connection?.stream.peerAddress ?? ""), ("advice", advice))
  }

  private func count(_ call: String, in metrics: ClientMetrics) {
    metrics.refusedLegacyCalls.series(call).increment()
    metrics.lastRefusedLegacyCall.series(call).set(WallClock.seconds)
  }
}
