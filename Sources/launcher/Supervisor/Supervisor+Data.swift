// Members that have lost their data.

import ApusActors
import ApusBase
import ApusConfiguration

extension MemberPlan {
  /// With `membership: auto`, a member never starts under an ID whose data is lost, and its process
  /// continues after a removal.
  var rejoins: Bool { value(of: "membership") == "auto" }
}

/// What a member has acknowledged is in its data. Started without, under its old id, it would vote once more
/// and accept older data than it has confirmed: writes that the cluster has acknowledged could be undone.
extension Supervisor {
  /// Whether a member that has had data is without, while others of the cluster have theirs. If nobody has
  /// any, the cluster begins anew. A member that rejoins by itself may always start.
  func isEmptied(_ member: ManagedMember) throws -> Bool {
    try !member.isNew && !member.plan.rejoins && !hasWAL(member.plan)
      && (!membersWithData.isEmpty || Preflight.holdsData(cluster))
  }

  /// Includes those whose WAL has been moved to a `wal-dir` that they have yet to start with.
  private var membersWithData: [ManagedMember] {
    let listed = cluster.members.filter { (try? hasWAL($0)) != false }.map(\.name)
    return members.filter {
      (try? hasWAL($0.plan)) != false || listed.contains($0.name)
    }
  }

  func hasWAL(_ plan: MemberPlan) throws(SystemCallError) -> Bool {
    try Directory.namesIfPresent(cluster.acknowledgedPath(of: plan))
      .contains { $0.hasSuffix(".wal") }
  }

  /// What the operator can do for such a member.
  func emptiedAdvice(_ member: ManagedMember) -> String {
    let name = member.name
    let rest = membersWithData.count
    let other =
      rest > members.count / 2
      ? "Or replace it with a new, empty member: launcher replace \(name)\(configOption)"
      : "It cannot be replaced, because the remaining members have no quorum (see "
        + "docs/operate/disaster-recovery.md)"
    return
      "has lost its data: there is no WAL in "
      + "\(cluster.acknowledgedPath(of: member.plan)). It stays down, because "
      + "acknowledged writes could otherwise be lost. Restore the data and run: launcher "
      + "restart \(name)\(configOption). \(other)"
  }

  /// If no member runs and none has data, all are new.
  func beginAnewWithoutData() {
    guard membersWithData.isEmpty, !members.contains(where: { $0.phase.isAlive }) else {
      return
    }
    for member in members { member.isNew = true }
  }

  /// Records which new members have a WAL by now.
  ///
  /// The record must not be durable before the WAL is. Otherwise a power cut in between would make
  /// a member that never had data look like one that has lost it.
  func recordFirstData() {
    let found = members.filter { $0.isNew && (try? hasWAL($0.plan)) == true }
    if found.isEmpty { return }
    for member in found { member.isNew = false }
    do {
      for member in found {
        try DurableDirectory.sync(cluster.acknowledgedPath(of: member.plan))
      }
      try rememberMembers()
    } catch {
      console.print("launcher: cannot record the first start of \(found.names()): \(error)")
    }
  }

  /// What a later launcher compares the file and the members' data with.
  func rememberMembers() throws(SystemCallError) {
    let identity = ClusterIdentity(
      token: cluster.token,
      members: members.map { member in
        // One that joined a running cluster can only do so with that cluster's consent.
        .init(
          name: member.name, peerURL: member.plan.peerURL.description,
          isNew: member.isNew && !member.joins)
      })
    try WholeFile.replace(cluster.identityPath, with: identity.jsonFile)
  }
}
