package import ApusBase
package import RaftActor
package import StoreActor

extension Membership {
  /// The configuration with which Raft starts. A store that has applied nothing has none, but the
  /// first entries, which all founders share, list the voters.
  package func confState(applied: LogIndex, entries: [Entry]) -> ConfState {
    guard confState.voters.isEmpty, applied == 0 else { return confState }
    let voters = entries.prefix { $0.kind == .configurationChange && $0.term == Term.founding }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    return ConfState(voters: voters.sorted())
  }
}
