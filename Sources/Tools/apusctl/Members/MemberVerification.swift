// member verify

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Compares a member's data with that of the voters, using only reads.
struct MemberVerification {
  static let spec = CommandSpec(
    "verify", "<memberName>", "Checks that a member has the same data as the voters",
    examples: ["member verify n4"],
    details: """
      Checks that a member has the same data as the voters.

      It changes nothing and raises no alarm. The exit code is 1 if the data differs, and 2 if it
      could not be compared.
      """,
    flags: [FlagSpec("wait", .duration, "30s", "how long to wait for the member to catch up")],
    needsWholeName: true, action: run)

  /// A member has caught up if it applies all that is committed within this time (Ongaro,
  /// "Consensus: Bridging Theory and Practice", 4.2.1). etcd's own test accepts 90 % of the log.
  private static let catchUpTime: Duration = .seconds(1)
  private static let pageKeys: Int64 = 500

  let session: Session
  let roster: Roster
  let member: Etcdserverpb_Member

  private var client: EtcdClient { session.client }

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else { throw .badArguments("member name not provided") }
    let session = try await call.connect()
    guard session.format == .simple else { throw session.unsupported }
    try await RosterLoop(session).run(patience: call.flags.duration("wait")) { roster in
      try await Self(session: session, roster: roster, member: roster.member(call.positionals[0]))
        .verify()
      return true
    }
  }

  /// Returns the member's revision once it has applied all that is committed now.
  @discardableResult
  func requireCaughtUp() async throws -> Int64 {
    let endpoint = try roster.contact(member).endpoint
    // The leader may have been deposed, so what the others have reported counts too.
    let goal = roster.contacts.filter { $0.status.leader == roster.leader.id }.map(
      \.status.raftIndex
    )
    .reduce(try await client.status(endpoint: roster.leader.endpoint).raftIndex, max)
    let deadline = Instant.now + Self.catchUpTime
    while true {
      let status = try await client.status(endpoint: endpoint)
      if member.isLearner, status.leader == member.id {
        throw difference("it leads a cluster of its own, as after --force-new-cluster")
      }
      guard status.leader == roster.leader.id else {
        throw NotYet("\(member.label) does not follow the leader")
      }
      // The revision in a status may be older than its index.
      if status.raftAppliedIndex >= goal {
        return try await client.status(endpoint: endpoint).header.revision
      }
      guard Instant.now < deadline else {
        throw NotYet(
          "\(member.label) is \(NumberText.grouped(goal - status.raftAppliedIndex)) entries behind")
      }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  /// Prints what was compared, and throws if anything differs.
  ///
  /// - Parameter leaving: a voter that alone may differ, because that is a reason to replace it.
  func verify(replacing leaving: Etcdserverpb_Member? = nil) async throws {
    let others = roster.voters.filter { $0.id != member.id }
    guard !others.isEmpty else {
      throw CommandFailure(
        CommandFailure.Code.badConnection, "there is no other voter to compare with")
    }
    let healthy = others.filter(roster.isHealthy)
    guard !healthy.isEmpty else { throw NotYet("no other voter answers") }
    let revision = try await requireCaughtUp()
    let hash = try await ownHash(at: revision)
    var differences: [String] = []
    var equal: [Etcdserverpb_Member] = []
    // One voter at a time, so that a quorum stays free of this work.
    for voter in healthy {
      if let found = try await compare(with: voter, at: revision, hash) {
        differences.append(found)
      } else {
        equal.append(voter)
      }
    }
    if !differences.isEmpty {
      let found = differences.joined(separator: "; ")
      guard equal.count + (member.isLearner ? 0 : 1) > roster.voters.count / 2 else {
        throw difference(found)
      }
      let odd = healthy.filter { !equal.contains($0) }
      let text = "\(member.label) agrees with most voters, and \(odd.labels) differs: \(found)"
      guard odd.map(\.id) == [leaving?.id] else {
        throw CommandFailure(CommandFailure.Code.error, text)
      }
      session.console.printError("Warning: \(text)")
    }
    let absent = others.filter { !roster.isHealthy($0) }.map { "\($0.label) (not healthy), " }
    session.console.print(
      "\(member.label) has the same data as \(equal.labels) at revision \(revision).")
    session.console.print(
      "Compared: all keys with their values, revisions and lease IDs"
        + (hash.map { ", and the history since revision \(max(1, $0.compactRevision)), by hash." }
          ?? "."))
    session.console.print(
      "Not compared: \(absent.joined())\(hash == nil ? "the history, " : "")lease TTLs, users and roles."
    )
  }

  /// Nil if the hash cannot be used. A learner of etcd serves none. At the revision of the last
  /// compaction, a member refuses, or returns a stored hash that says nothing about its present data.
  private func ownHash(at revision: Int64) async throws -> Etcdserverpb_HashKVResponse? {
    let endpoint = try roster.contact(member).endpoint
    do throws(EtcdClientError) {
      let hash = try await client.hashKV(
        endpoint: endpoint, revision: revision, timeout: session.longTimeout)
      var earlier = Etcdserverpb_RangeRequest()
      (earlier.key, earlier.revision, earlier.serializable) = (Data([0]), revision - 1, true)
      _ = try await client.range(earlier, CallOptions(endpoint: endpoint))
      return hash
    } catch {
      guard error.matches(.learnerUnsupported) || error.matches(.compacted) else { throw error }
      return nil
    }
  }

  /// Returns the difference, if there is one.
  private func compare(
    with voter: Etcdserverpb_Member, at revision: Int64, _ hash: Etcdserverpb_HashKVResponse?
  ) async throws -> String? {
    let other = try roster.contact(voter)
    // The member's revision was read between these two, of which the second is linearizable.
    let before = other.status.header.revision
    var barrier = Etcdserverpb_RangeRequest()
    barrier.key = Data([0])
    let after = try await client.range(barrier, other.options).header.revision
    guard before <= revision, revision <= after else {
      return
        "it is at revision \(revision), and \(voter.label) at \(revision < before ? before : after)"
    }
    if let hash {
      let theirs = try await client.hashKV(
        endpoint: other.endpoint, revision: revision, timeout: session.longTimeout)
      guard theirs.compactRevision == hash.compactRevision else {
        throw NotYet("\(member.label) and \(voter.label) are compacted to different revisions")
      }
      if theirs.hash == hash.hash { return nil }
    }
    if let key = try await firstDifferentKey(other, at: revision) {
      return "the key \(GoText.quote(key)) is not as on \(voter.label) at revision \(revision)"
    }
    return hash == nil ? nil : "its keys match, but its history is not as on \(voter.label)"
  }

  private func firstDifferentKey(_ other: Roster.Contact, at revision: Int64) async throws
    -> String?
  {
    let own = try roster.contact(member)
    var request = Etcdserverpb_RangeRequest()
    (request.key, request.rangeEnd) = (Data([0]), Data([0]))
    (request.revision, request.limit, request.serializable) = (revision, Self.pageKeys, true)
    while true {
      let ours = try await client.range(
        request, CallOptions(timeout: session.longTimeout, endpoint: own.endpoint)
      ).kvs
      let theirs = try await client.range(
        request, CallOptions(timeout: session.longTimeout, endpoint: other.endpoint)
      ).kvs
      let equal = zip(ours, theirs).prefix { $0 == $1 }.count
      let keys = [ours, theirs].compactMap { $0.dropFirst(equal).first?.key }
      if let key = keys.min(by: { $0.lexicographicallyPrecedes($1) }) {
        return String(decoding: key, as: UTF8.self)
      }
      guard let last = ours.last else { return nil }
      request.key = last.key + [0]
    }
  }

  private func difference(_ text: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.error, "\(member.label) differs: \(text)")
  }
}
