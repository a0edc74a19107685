// member replace

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdAPI
import EtcdClient

/// Puts a learner in the place of a voter. Each step follows from a fresh look at the cluster, so
/// the command can be interrupted and repeated at any point.
final class MemberReplacement {
  static let spec = CommandSpec(
    "replace", "<oldName> <newName>", "Replaces a voter with a running learner",
    examples: ["member replace n3 n4 --dry-run"],
    details: """
      Replaces a voter with a running learner.

      Checks the learner's links to the voters, its quota, its tokens and its certificates. Then it
      waits until the learner has caught up, verifies its data, promotes it, moves the leadership
      to it if the old member leads, and removes the old member. It takes no step that risks the
      quorum. After an interruption, run it again.
      """,
    flags: [
      .toggle("dry-run", "run the checks and print the steps, but change nothing"),
      FlagSpec("wait", .duration, "10m", "how long to wait until a step is possible and safe"),
    ], needsWholeName: true, action: run)

  private let session: Session
  private let names: (old: String, new: String)
  private let isDryRun: Bool
  private let usesToken: Bool
  private var unchecked: [String] = []
  private var hasBegun = false
  private var isVerified = false

  private init(_ call: Invocation, _ session: Session) {
    self.session = session
    names = (call.positionals[0], call.positionals[1])
    isDryRun = call.flags.bool("dry-run")
    usesToken = !call.flags.string("user").isEmpty
  }

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 2 else {
      throw .badArguments("member replace requires the names of a voter and of a learner")
    }
    let session = try await call.connect()
    guard session.format == .simple else { throw session.unsupported }
    try await RosterLoop(session).run(
      patience: call.flags.duration("wait"), MemberReplacement(call, session).step)
  }

  /// Returns true when nothing is left to do.
  private func step(_ roster: Roster) async throws -> Bool {
    let new = try roster.member(names.new)
    if try roster.members.find(names.old) == nil, !new.isLearner {
      say(
        "\(names.old) is not a member, and \(new.label) votes. The voters are \(roster.voters.labels)."
      )
      return true
    }
    let old = try roster.member(names.old)
    if !hasBegun { try checkRoles(old, new, roster) }
    try checkQuorum(old, new, roster)
    if !hasBegun { await warnOfClients(of: old, roster) }
    hasBegun = true
    if new.isLearner { try await checkLearner(old, new, roster) }
    let verification = MemberVerification(session: session, roster: roster, member: new)
    if !isVerified {
      try await verification.verify(replacing: old)
      isVerified = true
      // That may have taken minutes.
      return false
    }
    try await verification.requireCaughtUp()
    guard isDryRun else { return try await change(old, new, roster) }
    if new.isLearner { say("Would promote \(new.label).") }
    if roster.leader.id == old.id { say("Would move the leadership to \(new.label).") }
    say("Would remove \(old.label).")
    return true
  }

  private func change(_ old: Etcdserverpb_Member, _ new: Etcdserverpb_Member, _ roster: Roster)
    async throws -> Bool
  {
    let (client, leader) = (session.client, roster.leader.options)
    if new.isLearner {
      var request = Etcdserverpb_MemberPromoteRequest()
      request.id = new.id
      _ = try await client.memberPromote(request, leader)
      say("Promoted \(new.label).")
      return false
    }
    // The removal of an etcd leader loses requests until the next election.
    if roster.leader.id == old.id {
      _ = try await client.moveLeader(to: new.id, leader)
      say("Moved the leadership to \(new.label).")
      return false
    }
    var request = Etcdserverpb_MemberRemoveRequest()
    request.id = old.id
    do throws(EtcdClientError) { _ = try await client.memberRemove(request, leader) } catch {
      guard error.matches(.unhealthy) else { throw error }
      throw NotYet("the leader removes \(old.label) once the others have been connected for 5 s")
    }
    say("Removed \(old.label). The voters are \(roster.voters.filter { $0.id != old.id }.labels).")
    return true
  }

  // MARK: - Checks

  private func checkRoles(_ old: Etcdserverpb_Member, _ new: Etcdserverpb_Member, _ roster: Roster)
    throws(CommandFailure)
  {
    guard !old.isLearner, old.id != new.id else {
      throw .badArguments("name the voter that leaves first, and then the learner that replaces it")
    }
    // An interrupted run leaves one voter too many. Otherwise a wrong name would shrink the cluster.
    guard new.isLearner || roster.voters.count.isMultiple(of: 2) else {
      throw refusal(
        "\(new.label) votes already, and without \(old.label) the cluster would tolerate fewer "
          + "failures. If you intend that, run: apusctl member remove \(old.id.hex)")
    }
  }

  /// The voters that stay must all be healthy, or have one to spare. Then they are also a quorum
  /// while both members vote, except in a cluster of one.
  private func checkQuorum(_ old: Etcdserverpb_Member, _ new: Etcdserverpb_Member, _ roster: Roster)
    throws
  {
    let others = roster.voters.filter { $0.id != old.id && $0.id != new.id }
    let unhealthy = others.filter { !roster.isHealthy($0) }
    let size = others.count + 1
    if unhealthy.isEmpty || size - unhealthy.count > size / 2 + 1 { return }
    let reason =
      "replacing \(old.label) would risk the quorum, because these voters do not answer or are "
      + "behind: \(unhealthy.labels). Repair or replace them first"
    // An election, which this command may have caused, makes a voter look unhealthy for a moment.
    if hasBegun || unhealthy.allSatisfy({ (try? roster.contact($0)) != nil }) {
      throw NotYet(reason)
    }
    throw refusal(reason)
  }

  private func checkLearner(
    _ old: Etcdserverpb_Member, _ new: Etcdserverpb_Member, _ roster: Roster
  ) async throws {
    var checks = try await PromotionChecks(new, roster, session.client)
    try checks.run(replacing: old, usesToken: usesToken)
    guard !checks.unchecked.allSatisfy({ unchecked.contains($0) }) else { return }
    unchecked = checks.unchecked
    session.console.printError(
      "Warning: not checked for \(new.label), because the members do not report it: "
        + unchecked.joined(separator: ", "))
  }

  /// Must run before the verification, whose reads it would count.
  private func warnOfClients(of old: Etcdserverpb_Member, _ roster: Roster) async {
    guard let endpoint = try? roster.contact(old).endpoint else { return }
    nonisolated(nonsending) func sample() async -> (streams: Int, requests: Int)? {
      guard let page = try? await session.client.metrics(endpoint: endpoint) else { return nil }
      let metrics = Metrics(text: page.text)
      func total(_ name: String, _ isCounted: (Metrics.Series) -> Bool) -> Int {
        max(0, Int(saturating: metrics.series(name).filter(isCounted).map(\.value).reduce(0, +)))
      }
      let isStream = { (series: Metrics.Series) in
        ["Watch", "LeaseKeepAlive"].contains(series["grpc_method"])
      }
      return (
        total("grpc_server_started_total", isStream) - total("grpc_server_handled_total", isStream),
        total("grpc_server_started_total") {
          ["etcdserverpb.KV", "etcdserverpb.Lease"].contains($0["grpc_service"])
        }
      )
    }
    let first = await sample()
    try? await Task.sleep(for: .seconds(1))
    guard let first, let second = await sample() else {
      return session.console.printError(
        "Warning: \(old.label) serves no metrics here, so it is unknown whether clients still use it."
      )
    }
    let requests = max(0, second.requests - first.requests)
    guard second.streams > 0 || requests > 0 else { return }
    session.console.printError(
      "Warning: clients still use \(old.label) (watch and keepalive streams: \(second.streams), requests "
        + "per second: \(requests)). They need the address of a member that stays.")
  }

  private func say(_ text: String) { session.console.print(text) }

  private func refusal(_ text: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.error, text)
  }
}
