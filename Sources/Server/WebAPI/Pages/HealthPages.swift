import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusObservability
import ApusStorage
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// A check of `/livez` or `/readyz`, under etcd's name.
enum HealthCheck: String, CaseIterable {
  case dataCorruption = "data_corruption"
  case serializableRead = "serializable_read"
  case linearizableRead = "linearizable_read"
  case nonLearner = "non_learner"

  /// The checks of `/livez`: whether the process serves at all.
  static let live: [HealthCheck] = [.serializableRead]
  /// The checks of `/readyz`: whether it should be sent traffic.
  static let ready: [HealthCheck] = [
    .dataCorruption, .serializableRead, .linearizableRead, .nonLearner,
  ]
}

/// The pages `/health`, `/livez` and `/readyz`.
struct HealthPages {
  let server: ServerHandle

  // MARK: - /health

  /// Alarms, then damaged values, then the leader, then a read that needs a quorum.
  func health(_ exchange: HTTPExchange) {
    let excluded = exchange.queryValues(of: "exclude")
    let isSerializable = exchange.queryValues(of: "serializable").first == "true"
    if let alarm = server.storeStatus.alarms.first(where: { !excluded.contains($0.kind.name) }) {
      return exchange.respond(healthAnswer("ALARM \(alarm.kind.name)"))
    }
    // The serializable form is used as a liveness probe, and a restart repairs no value.
    if !isSerializable, let damage = server.storeStatus.valueDamage {
      return exchange.respond(healthAnswer(damage.healthReason))
    }
    if !isSerializable, !server.hasLeader {
      return exchange.respond(healthAnswer("RAFT NO LEADER"))
    }
    readOnce(serializable: isSerializable) { error in
      exchange.respond(self.healthAnswer(error.map { "RANGE ERROR:\($0.message)" }))
    }
  }

  private func healthAnswer(_ reason: String?) -> PageResponse {
    guard let reason else {
      server.metrics.health.success.increment()
      return PageResponse(
        status: 200, contentType: "text/plain; charset=utf-8",
        body: "{\"health\":\"true\",\"reason\":\"\"}")
    }
    server.metrics.health.failures.increment()
    server.log.warn("serving /health false", ("reason", reason))
    return PageResponse(
      error: 503, "{\"health\":\"false\",\"reason\":\(JSONValue.quoted(reason))}")
  }

  private func readOnce(serializable: Bool, _ done: @escaping (EtcdError?) -> Void) {
    // Reads are served from memory meanwhile, so they would not show it. Liveness probes are left
    // alone, because a restart does not help a disk.
    if !serializable, server.isStoreStalled {
      return done(EtcdError(.unavailable, "apus: the disk of the store completes no write"))
    }
    let request = Etcdserverpb_RangeRequest.with {
      $0.key = .init("health".utf8)
      $0.limit = 1
    }
    server.read(.range(RangeOperation(request)), linearizable: !serializable) { outcome in
      if case .failure(let error) = outcome { done(error) } else { done(nil) }
    }
  }

  // MARK: - /livez, /readyz

  /// Whether the path is one of the probes or of their single checks.
  func isProbe(_ path: String) -> Bool { Self.checks(of: path) != nil }

  /// The checks behind a path: all of a probe, or the one that follows its name.
  private static func checks(of path: String) -> [HealthCheck]? {
    for (root, checks) in [("/livez", HealthCheck.live), ("/readyz", HealthCheck.ready)] {
      if path == root { return checks }
      if path.hasPrefix(root + "/") {
        let name = path.dropFirst(root.count + 1)
        return checks.first { $0.rawValue == name }.map { [$0] }
      }
    }
    return nil
  }

  func probe(_ exchange: HTTPExchange, _ path: String) {
    var checks = Self.checks(of: path) ?? []
    // `exclude` applies to a whole probe, not to a single check.
    if path == "/livez" || path == "/readyz" {
      let excluded = exchange.queryValues(of: "exclude")
      let unknown = excluded.filter { name in !checks.contains { $0.rawValue == name } }
      if !unknown.isEmpty {
        server.log.warn(
          "some health checks cannot be excluded", ("missing-health-checks", unknown))
      }
      checks.removeAll { excluded.contains($0.rawValue) }
    }
    let kind = path.hasPrefix("/readyz") ? "readyz" : "livez"
    run(checks, after: []) { results in
      for (check, failure) in results {
        self.server.metrics.health.record(
          type: kind, name: check.rawValue, success: failure == nil)
      }
      exchange.respond(
        Self.probeAnswer(results, isVerbose: exchange.hasQuery("verbose")))
    }
  }

  private typealias CheckResult = (check: HealthCheck, failure: String?)

  /// Runs one check after the other.
  private func run(
    _ checks: [HealthCheck], after results: [CheckResult],
    _ done: @escaping ([CheckResult]) -> Void
  ) {
    guard let check = checks.first else { return done(results) }
    run(check) { failure in
      self.run(Array(checks.dropFirst()), after: results + [(check, failure)], done)
    }
  }

  private func run(_ check: HealthCheck, _ done: @escaping (String?) -> Void) {
    switch check {
    case .dataCorruption:
      let isCorrupt = server.storeStatus.alarms.contains { $0.kind == .corrupt }
      // Without a better member, a load balancer must keep the intact keys reachable here.
      let damage = server.storeStatus.valueDamage.flatMap { $0.hasIntactPeer ? $0 : nil }
      done(isCorrupt ? "alarm activated: CORRUPT" : damage?.healthReason)
    case .serializableRead, .linearizableRead:
      readOnce(serializable: check == .serializableRead) { error in
        done(error.map { "range error: \($0.message)" })
      }
    case .nonLearner where server.settings.isLeaving:
      done("the member is leaving the cluster")
    case .nonLearner: done(server.isRefusingLearner ? "not supported for learner" : nil)
    }
  }

  private static func probeAnswer(_ results: [CheckResult], isVerbose: Bool) -> PageResponse {
    let lines = results.map { check, failure in
      failure.map { "[-]\(check.rawValue) failed: \($0)\n" } ?? "[+]\(check.rawValue) ok\n"
    }.joined()
    guard results.allSatisfy({ $0.failure == nil }) else { return PageResponse(error: 503, lines) }
    return PageResponse(
      status: 200, contentType: "text/plain; charset=utf-8",
      body: (isVerbose ? lines : "") + "ok\n",
      headers: [HTTPField("X-Content-Type-Options", "nosniff")])
  }
}
