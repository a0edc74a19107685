import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import EtcdAPI

/// Checks the caller of each call that older etcd releases allow to anybody, and explains refusals
/// in the server log. The clients concerned worked before a migration, and their own errors do not
/// point to the cause.
final class LegacyCallGuard {
  private enum Lack: String {
    case login = "a client without a login"
    case validToken = "a client whose token is no longer valid"
    case rootRole = "a user without the root role"
    case permission = "a user who may not write the lease's keys"

    var advice: String {
      switch self {
      case .login: "make the client log in first"
      case .validToken: "make the client log in again"
      case .rootRole: "grant the role"
      case .permission: "grant the permission"
      }
    }
  }

  private static let renewalLacks: [(error: EtcdError, lack: Lack)] = [
    (.userEmpty, .login), (.invalidAuthToken, .validToken), (.authRevisionOld, .validToken),
    (.permissionDenied, .permission),
  ]
  private static let warningInterval: Duration = .seconds(60)
  private static let clientsPerInterval = 10

  /// The clients that the server log has named in this interval.
  private var named: [APIMethod: Set<String>] = [:]
  private var intervalEnd = Instant.zero

  func admit(_ call: Call, needsRoot: Bool = false) throws {
    let (member, callers) = (call.pipeline.member, call.pipeline.callers)
    let isAllowed = call.method.legacyCall.map(member.settings.legacyCalls.contains) ?? false
    do {
      // The flag lowers the requirement by one step: from root to any user, or from that to none.
      if needsRoot || !isAllowed { try callers.requireUser(call) }
      if needsRoot, !isAllowed { try callers.requireRoot(call) }
    } catch let error as EtcdError where error == .userEmpty || error == .permissionDenied {
      let lacksLogin = error == .userEmpty
      report(
        call, of: call.clientName, lacksLogin ? .login : .rootRole,
        allowedBy: needsRoot && lacksLogin ? nil : call.method.legacyCall)
      throw error
    }
  }

  /// Explains why a renewal has failed, if older etcd releases would have served it.
  func renewalFailed(_ call: Call, of client: String, with error: EtcdError) {
    guard let lack = Self.renewalLacks.first(where: { $0.error == error })?.lack else { return }
    call.pipeline.member.metrics.clients.noteRefusedRenewal(of: client, at: WallClock.seconds)
    report(call, of: client, lack, allowedBy: .leaseKeepAlive)
  }

  private func report(_ call: Call, of client: String, _ lack: Lack, allowedBy kind: LegacyCall?) {
    let member = call.pipeline.member
    var advice = lack.advice
    if let kind {
      count(kind.rawValue, in: member.metrics.clients)
      advice += ", or set --auth-legacy-calls=\(kind.rawValue)"
    }
    if kind == .leaseKeepAlive, lack == .login {
      advice += "; if the client is etcd's grpc-proxy, replace it with apus grpc-proxy"
    }
    if member.now >= intervalEnd { (named, intervalEnd) = ([:], member.now + Self.warningInterval) }
    guard named[call.method, default: []].count < Self.clientsPerInterval,
      named[call.method, default: []].insert(client).inserted
    else { return }
    let refused =
      switch call.method {
      case .memberList: "the member list"
      case .compact: "a compaction"
      default: "a call"
      }
    member.log.warn(
      "refused \(refused) to \(lack.rawValue), which older etcd releases allow",
      ("method", call.method.path), ("client", client),
      ("remote-addr", call.connection?.stream.peerAddress ?? ""), ("advice", advice))
  }

  private func count(_ call: String, in metrics: ClientMetrics) {
    metrics.refusedLegacyCalls.series(call).increment()
    metrics.lastRefusedLegacyCall.series(call).set(WallClock.seconds)
  }
}
