import ApusBase
import ApusCompatibility
import RaftActor
import StoreActor

/// A membership change that a client, a peer or automatic membership asks for.
enum MembershipRequest {
  case add(MemberRecord)
  case remove(MemberID, barsName: Bool)
  case update(MemberRecord)
  case promote(MemberID)
  /// Automatic membership has judged it by its own rules, against the state at this index.
  case automatic(ConfChange, checkedAt: LogIndex)

  /// The content of the Raft entry, with all that members need to apply it alike.
  func confChange(id: UInt64, in membership: Membership, maxLearners: Int) -> ConfChange {
    var change: ConfChange =
      switch self {
      case .add(let record): .adding(record)
      case .remove(let member, let barsName):
        ConfChange(
          kind: .removeNode, nodeID: member, context: barsName ? Membership.barringContext : [])
      case .update(let record):
        ConfChange(
          kind: .updateNode, nodeID: record.id, context: MemberContext(record: record).encoded())
      case .promote(let member): .promoting(member)
      case .automatic(let change, _): change
      }
    change.id = id
    guard var context = try? MemberContext(decoding: change.context) else { return change }
    if change.kind == .addLearnerNode {
      context.maxLearners = membership.versions.learnerLimit(flag: maxLearners)
    } else if change.kind == .updateNode {
      // An older etcd that replays the entry takes this field from it (`UpdateRaftAttributes` in
      // etcdserver/api/membership/cluster.go).
      context.record.isLearner = membership.isLearner(change.nodeID)
    }
    change.context = context.encoded()
    return change
  }
}
