import ApusBase
public import RaftActor
import StoreActor

/// A membership change that ``Autopilot`` asks for. Each is one of etcd's ordinary changes.
public enum MembershipChange: Equatable, Sendable {
  /// An extra learner is added whatever the members' `--max-learners` is.
  case add(ClusterView.Member, isExtra: Bool = false)
  case promote(ClusterView.Member)
  case remove(ClusterView.Member, RemovalReason)

  public enum RemovalReason: String, Sendable {
    case replaced = "it has lost its data, and its successor is waiting"
    case leaving = "it is named in --leaving-members"
    case abandoned = "it is a learner that stopped responding, and another member needs its place"
  }

  /// The content of the Raft entry, still without a request ID.
  public var confChange: ConfChange {
    switch self {
    case .add(let member, let isExtra): .adding(member.record, isExtraLearner: isExtra)
    case .promote(let member): .promoting(member.id)
    case .remove(let member, _): ConfChange(kind: .removeNode, nodeID: member.id)
    }
  }
}
