public import ApusBase

/// Proof that a disk has gone back in time, which Raft assumes never happens. The member must stop
/// before any further effect.
public enum RaftFailure: Equatable, Sendable, CustomStringConvertible {
  /// This member has acknowledged an entry that its log lacks.
  case lostEntry(LogIndex, lastIndex: LogIndex)
  /// The leader has another entry in the place of one that this member has committed.
  case replacedEntry(LogIndex, leader: MemberID)

  public var description: String {
    switch self {
    case .lostEntry(let index, let lastIndex):
      "data loss detected: this member acknowledged Raft entry \(index), but its WAL ends at "
        + "entry \(lastIndex). Was the data directory restored from an older copy? "
        + "Exiting, because a vote from this member could lose committed writes. Move the data "
        + "directory aside and replace the member (member remove, member add)"
    case .replacedEntry(let index, let leader):
      "the leader \(leader.hex) has replaced entry \(index), which this member has committed"
    }
  }
}
