// What the launcher asks the cluster that it runs: changes of its members.

import ApusConfiguration
import ApusTLS
import EtcdClient

/// Calls of a running cluster's membership, with the patience that they need.
struct ClusterClient: Sendable {
  private let client: EtcdClient

  /// - Parameters:
  ///   - plans: the members that run.
  ///   - user: for clusters with authentication; nil = nobody.
  /// - Throws: ``ControlError`` if there is nobody to ask.
  init(
    _ plans: [MemberPlan], in cluster: ClusterFile, user: ClusterUser?
  ) throws(ControlError) {
    do throws(EtcdClientError) {
      var configuration = EtcdClient.Configuration()
      if let secure = plans.first(where: { $0.clientURL.scheme == .https }) {
        var settings = ProbeTarget.clientSettings(secure, in: cluster)
        settings.protocols = ["h2"]
        configuration.tls = EtcdClient.TLS(TLSContextSource(.client, settings))
      }
      configuration.credentials = user.map { .password(user: $0.name, password: $0.password) }
      client = try EtcdClient(
        endpoints: plans.map(\.clientURL.description), configuration: configuration)
    } catch {
      throw ControlError("no member can be reached: \(error.message)")
    }
  }

  func close() { client.close() }

  /// Tells early whether the password is right. Without a user, and where nobody is asked for one,
  /// nothing happens.
  func logIn() async throws(ControlError) {
    do throws(EtcdClientError) {
      try await client.logIn(timeout: Self.loginTimeout)
    } catch {
      throw ControlError("login failed: \(error.message)")
    }
  }

  private static let loginTimeout = Duration.seconds(5)

  func answer(of plan: MemberPlan) async -> MemberAnswer? {
    await client.answer(at: plan.clientURL.description)
  }

  func members() async throws(ControlError) -> [EtcdClient.Member] {
    try await trying("member list") { () async throws(EtcdClientError) in
      try await client.cluster.members()
    }
  }

  /// - Returns: the new member's id, and all members with it.
  func add(
    _ plan: MemberPlan, isLearner: Bool
  ) async throws(ControlError) -> (id: UInt64, members: [EtcdClient.Member]) {
    let (added, members) = try await trying("member add") { () async throws(EtcdClientError) in
      try await client.cluster.add(peerURLs: [plan.peerURL.description], isLearner: isLearner)
    }
    return (added.id, members)
  }

  func remove(_ id: UInt64) async throws(ControlError) {
    try await trying("member remove") { () async throws(EtcdClientError) in
      try await client.cluster.remove(id)
    }
  }

  /// Waits until the learner has caught up.
  func promote(_ id: UInt64) async throws(ControlError) {
    try await trying("member promote") { () async throws(EtcdClientError) in
      try await client.cluster.promote(id)
    }
  }

  private static let triesMax = 60
  private static let pauseTime: Duration = .milliseconds(500)

  /// A cluster refuses changes until its members have been connected for five seconds, and promotions
  /// until the learner has what the leader has: both are worth waiting for.
  private func trying<Value>(
    _ what: String, _ body: () async throws(EtcdClientError) -> Value
  ) async throws(ControlError) -> Value {
    var tries = 0
    while true {
      do throws(EtcdClientError) {
        return try await body()
      } catch {
        tries += 1
        guard tries < Self.triesMax, Self.passes(error.message) else {
          throw ControlError("\(what) was rejected: \(error.message)\(Self.advice(error.message))")
        }
      }
      try? await Task.sleep(for: Self.pauseTime)
    }
  }

  private static func advice(_ text: String) -> String {
    switch text {
    case "etcdserver: user name is empty":
      "; authentication is enabled: specify a user with the root role, with --user NAME:PASSWORD "
        + "or ETCDCTL_USER"
    case "etcdserver: permission denied": "; this requires a user with the root role"
    default: ""
    }
  }

  private static func passes(_ text: String) -> Bool {
    ["unhealthy cluster", "not enough started members", "in sync with leader"].contains {
      text.contains($0)
    }
  }
}
