import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import EtcdAPI

/// Checks the permission for each ``LegacyCall``, and explains refusals in the server log. The
/// clients concerned worked before a migration, and their own errors do not point to the cause.
final class LegacyCallGuard {
  private static let warningInterval: Duration = .seconds(60)

  private var nextWarningAt: [LegacyCall: Instant] = [:]

  func admit(_ call: Call, as kind: LegacyCall) throws {
    let turn = call.turn
    if kind == .compact { try turn.requireUser(call) }
    guard !turn.settings.legacyCalls.contains(kind) else { return }
    do {
      switch kind {
      case .memberList: try turn.requireUser(call)
      case .compact: try turn.requireRoot(call)
      }
    } catch let error as EtcdError where error == .userEmpty || error == .permissionDenied {
      report(call, kind)
      throw error
    }
  }

  private func report(_ call: Call, _ kind: LegacyCall) {
    let turn = call.turn
    turn.metrics.clients.refusedLegacyCalls.series(kind.rawValue).increment()
    turn.metrics.clients.lastRefusedLegacyCall.series(kind.rawValue).set(Int(WallClock.seconds))
    guard turn.now >= nextWarningAt[kind] ?? .zero else { return }
    nextWarningAt[kind] = turn.now + Self.warningInterval
    let (refused, remedy) =
      switch kind {
      case .memberList:
        (
          "the member list to a client without a login",
          "upgrade a client that cannot log in first, such as Patroni up to 4.1.0"
        )
      case .compact: ("a compaction to a user without the root role", "grant the role")
      }
    turn.log.warn(
      "refused \(refused), which older etcd releases allow", ("client", call.clientName),
      ("remote-addr", call.connection?.stream.peerAddress ?? ""),
      ("advice", "\(remedy), or set --auth-legacy-calls=\(kind.rawValue)"))
  }
}
