package import ApusBase
package import ApusDataDirectory
package import RaftActor
package import StoreActor

/// What `--force-new-cluster` makes of a member's log: a cluster of this member alone, with all data.
///
/// Every entry counts as committed, because the commit index on a disk lags behind the acknowledged
/// writes. The removal of the other members follows in a new term, which begins a new ``Lineage``.
package struct ForcedCluster: Equatable {
  package let hardState: HardState
  /// The existing entries that are kept.
  package let kept: [Entry]
  /// The entries that are appended after `kept`, already committed.
  package let appended: [Entry]
  let removed: [MemberID]

  /// - Parameters:
  ///   - membership: as of `applied`.
  ///   - advertised: peer URLs for a member that its own log does not know.
  ///   - beginsTerm: appends an entry even if the member is alone already.
  /// - Throws: `StorageError` if the member was removed: its id cannot come back.
  package init(
    member: MemberID, name: String, advertised: [String], membership: Membership,
    applied: LogIndex, hardState: HardState, base: SnapshotMetadata, entries: [Entry],
    beginsTerm: Bool = false
  ) throws(StorageError) {
    let commit = max(hardState.commit, applied, base.index)
    // An uncommitted removal of this member would leave no member. It is dropped, and the normal
    // entries after it are appended again.
    func isOwnRemoval(_ entry: Entry) -> Bool {
      guard entry.index > commit, entry.kind == .configurationChange,
        let change = try? ConfChange(decoding: entry.data)
      else { return false }
      return change.kind == .removeNode && change.nodeID == member
    }
    kept = Array(entries.prefix { !isOwnRemoval($0) })
    let moved = entries[kept.count...].filter { $0.kind == .normal }
    var membership = membership
    for entry in kept where entry.kind == .configurationChange && entry.index > applied {
      membership.follow(entry, maxLearners: .max)
    }
    guard !membership.removed.contains(member) else {
      throw StorageError(
        "member \(member.hex) was removed from the cluster, and its id cannot be used again; "
          + "--force-new-cluster needs the data of a member. Save this data with \"apusutl snapshot "
          + "save FILE --data-dir DIR\", and restore that file into a new directory")
    }
    let wasVoter = membership.confState.voters.contains(member)
    var changes = membership.members.filter { $0.id != member }.map {
      ConfChange(
        kind: .removeNode, nodeID: $0.id, context: wasVoter ? [] : Membership.abandoningContext)
    }
    removed = changes.map(\.nodeID)
    if let own = membership[id: member] {
      if own.isLearner {
        let context = MemberContext(record: own, isPromote: true)
        changes.insert(
          ConfChange(kind: .addNode, nodeID: member, context: context.encoded()), at: 0)
      }
    } else {
      let record = MemberRecord(id: member, peerURLs: advertised, name: name)
      changes.append(
        ConfChange(
          kind: .addNode, nodeID: member, context: MemberContext(record: record).encoded()))
    }
    let last = kept.last.map { ($0.index, $0.term) } ?? (base.index, base.term)
    var tail =
      changes.map { (Entry.Kind.configurationChange, $0.encoded()) }
      + moved.map { ($0.kind, $0.data) }
    if tail.isEmpty, beginsTerm || kept.count < entries.count { tail = [(.normal, [])] }
    let term = max(hardState.term, last.1) + (tail.isEmpty ? 0 : 1)
    appended = tail.enumerated().map { position, entry in
      Entry(term: term, index: last.0 + LogIndex(position + 1), kind: entry.0, data: entry.1)
    }
    self.hardState = HardState(
      term: term, vote: hardState.term == term ? hardState.vote : 0,
      commit: appended.last?.index ?? last.0)
  }
}
