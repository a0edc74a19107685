import ApusBase
import RaftActor

/// What etcd's Raft logs when roles and leaders change: people and tools look for these lines.
struct ElectionLines {
  private let member: MemberID
  private var last = RaftCore.SoftState(role: .follower, leader: 0, term: 0)

  init(member: MemberID) { self.member = member }

  /// The lines for a new state, in order.
  mutating func lines(for state: RaftCore.SoftState) -> [String] {
    defer { last = state }
    var lines: [String] = []
    if (state.role, state.term) != (last.role, last.term) {
      lines.append("\(member.hex) became \(state.role.name) at term \(state.term)")
    }
    if state.leader != last.leader {
      let change =
        state.leader == 0
        ? "lost leader \(last.leader.hex)"
        : last.leader == 0
          ? "elected leader \(state.leader.hex)"
          : "changed leader from \(last.leader.hex) to \(state.leader.hex)"
      lines.append("raft.node: \(member.hex) \(change) at term \(state.term)")
    }
    return lines
  }
}

extension RaftCore.Role {
  fileprivate var name: String { self == .preCandidate ? "pre-candidate" : "\(self)" }
}
