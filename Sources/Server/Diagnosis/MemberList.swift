/// What one member has said of the membership throughout a span of applied entries.
struct MemberList {
  let owner: MemberFigures
  /// Nil if it has reported only its own role.
  let ids: Set<UInt64>?
  let isLearner: [UInt64: Bool]
  private let span: ClosedRange<Double>

  init?(reportedBy member: MemberFigures) {
    guard let first = member.earlierAnswer, let last = member.answer, first.roles == last.roles,
      first.isLearner == last.isLearner, first.appliedIndex <= last.appliedIndex
    else { return nil }
    (owner, ids) = (member, last.roles.map { Set($0.keys) })
    var roles = last.roles?.mapValues { $0 == .learner } ?? [member.id: last.isLearner]
    // After `member update`, only this metric shows that an old etcd is still a learner (etcd#21694).
    if [member.earlier, member.metrics].allSatisfy({ $0?["etcd_server_is_learner"] == 1 }) {
      roles[member.id] = true
    }
    isLearner = roles
    span = Double(first.appliedIndex)...Double(last.appliedIndex)
  }

  /// The metrics have no roles, but learners serve them too, and the web UI gets nothing else.
  init?(inMetricsOf member: MemberFigures) {
    func known(_ metrics: Metrics?) -> Set<UInt64> {
      let series = metrics?.series("etcd_network_known_peers") ?? []
      return Set(
        series.filter { $0.value > 0 }.compactMap { UInt64($0["Remote"] ?? "", radix: 16) })
    }
    let (peers, applied) = (known(member.metrics), "etcd_server_proposals_applied_total")
    guard !peers.isEmpty, peers == known(member.earlier), let first = member.earlier?[applied],
      let last = member.metrics?[applied], first <= last
    else { return nil }
    (owner, ids, isLearner, span) = (member, peers, [:], first...last)
  }

  /// Lists of different spans may differ merely because one member lags.
  func isComparable(with other: Self) -> Bool {
    owner.id != other.owner.id && span.overlaps(other.span)
  }
}

/// Members that have applied the same entries disagree about a member.
struct Dispute {
  let id: UInt64
  /// As in "according to m1, m2, but not to m3".
  let sides: String

  /// - Parameter claim: what a list says about an ID, if anything.
  fileprivate static func all(in lists: [MemberList], _ claim: (MemberList, UInt64) -> Bool?)
    -> [Dispute]
  {
    func owners(of side: [MemberList], against others: [MemberList]) -> String {
      Set(side.filter { others.contains(where: $0.isComparable) }.map(\.owner.label)).sorted()
        .joined(separator: ", ")
    }
    return Set(lists.flatMap { $0.ids ?? [] }).sorted().prefix(idsMax).compactMap { id in
      let yes = lists.filter { claim($0, id) == true }
      let no = lists.filter { claim($0, id) == false }
      let (some, others) = (owners(of: yes, against: no), owners(of: no, against: yes))
      return some.isEmpty
        ? nil : Dispute(id: id, sides: "according to \(some), but not to \(others)")
    }
  }

  /// The web UI's metrics come from a client, which must not decide how long the comparison takes.
  private static let idsMax = 256
}

extension ClusterFigures {
  var reportedLists: [MemberList] { members.compactMap(MemberList.init(reportedBy:)) }

  /// About whether an ID is a member's.
  var memberDisputes: [Dispute] {
    let lists = reportedLists + members.compactMap(MemberList.init(inMetricsOf:))
    return Dispute.all(in: lists) { $0.ids?.contains($1) }
  }

  /// About whether a member is a learner.
  var roleDisputes: [Dispute] { Dispute.all(in: reportedLists) { $0.isLearner[$1] } }

  /// Those that have followed a leader that they do not list. No other list may be there to compare,
  /// because the members that are asked come from one list.
  var followersOfStrangers: [MemberFigures] {
    members.filter { member in
      [member.earlierAnswer, member.answer].allSatisfy { status in
        status.map { $0.leader != 0 && $0.roles?.keys.contains($0.leader) == false } ?? false
      }
    }
  }

  var listsAgree: Bool {
    memberDisputes.isEmpty && roleDisputes.isEmpty && followersOfStrangers.isEmpty
  }
}
