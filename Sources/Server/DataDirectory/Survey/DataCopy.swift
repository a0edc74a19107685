public import ApusBase
public import RaftActor
public import StoreActor

/// What the files of a member hold, as far as they are readable. It is the one gate before data is
/// replaced: a repair, a rejoin and a snapshot from the leader all ask it first.
public struct DataCopy: Codable, Equatable, Sendable {
  /// Nil if no file names it.
  public private(set) var cluster: ClusterID?
  /// The members that wrote the store and the WAL.
  public private(set) var owners: Set<MemberID> = []
  public private(set) var members: [MemberRecord]
  /// False if the files provably hold nothing that a client wrote.
  public private(set) var holdsWrites = true
  /// What the store and the WAL each show to be committed.
  private var committed: [Lineage] = []
  /// The WAL to its last readable entry.
  private var written: Lineage?
  private var isWALWhole: Bool
  /// Whether the store or the WAL can be read to its end.
  private var isEndKnown: Bool
  private var base: LogIndex?
  private var recorded: Contradiction?

  /// - Parameters:
  ///   - store: nil if it is unreadable.
  ///   - members: those that the store lists.
  ///   - wal: its readable part; nil if there is none.
  ///   - isComplete: false after a read error, which may hide data that a later read would find.
  public init(
    store: Lineage?, storeOwner: WALMetadata?, members: [MemberRecord], wal: WALRecovered?,
    isWALWhole: Bool, contradiction: Contradiction? = nil, isComplete: Bool = true
  ) {
    recorded = contradiction
    self.members = members
    self.isWALWhole = isWALWhole
    isEndKnown = isComplete && (isWALWhole || store?.index ?? 0 > 0)
    cluster = (wal?.metadata ?? storeOwner)?.clusterID
    owners = Set([storeOwner, wal?.metadata].compactMap { $0?.nodeID })
    if let store { committed = [store] }
    guard let wal else { return }
    let base = Lineage(index: wal.snapshot.index, term: wal.snapshot.term)
    let whole = base.following(wal.entries)
    committed.append(base.following(wal.entries, through: wal.hardState.commit))
    (written, self.base) = (whole, base.index)
    holdsWrites =
      !isWALWhole || base.index > 0 || store.map(whole.coverage) != .complete
      || wal.entries.contains { !$0.concernsOnlyMembers }
    var membership = Membership(members: members, removed: [])
    for entry in wal.entries where entry.index > store?.index ?? 0 {
      membership.follow(entry, maxLearners: .max)
    }
    self.members = membership.members
  }

  /// The last entry that is known to be committed.
  public var commit: LogIndex { committed.map(\.index).max() ?? 0 }

  /// The members other than its owners.
  public var peers: [MemberRecord] { members.filter { !owners.contains($0.id) } }

  /// Nil unless a contradiction is stored and still applies.
  public var contradiction: Contradiction? {
    recorded.flatMap { record in committed.contains { $0.term > record.term } ? nil : record }
  }

  /// Whether the WAL is known to begin with an empty store, and not with a restore or a snapshot.
  public var beginsEmpty: Bool { base == 0 }

  /// Whether these files provably hold all entries of that lineage.
  public func holds(_ lineage: Lineage) -> Bool {
    committed.contains { $0.coverage(of: lineage) == .complete }
  }

  /// How another history relates to the entries that are known to be committed here.
  public func agreement(with lineage: Lineage) -> Lineage.Coverage {
    let coverage = committed.map(lineage.coverage).max() ?? .unknown
    return coverage == .unknown && contradiction != nil ? .conflict : coverage
  }

  /// How much of what clients wrote to this copy a member holds that has applied `lineage`.
  public func coverage(by lineage: Lineage, of cluster: ClusterID) -> Lineage.Coverage {
    guard holdsWrites else { return .complete }
    guard self.cluster ?? cluster == cluster else { return .conflict }
    // The commit index on a disk lags behind the acknowledged writes. Raft passes those on to every
    // later leader, but a forced start does not.
    let tail = lineage.wasForced(after: commit) ? written.map(lineage.coverage) : nil
    return max(agreement(with: lineage), tail ?? .complete)
  }

  /// Whether the files may be deleted, which takes more proof than setting them aside.
  public func isRedundant(beside lineage: Lineage, of cluster: ClusterID) -> Bool {
    guard holdsWrites else { return true }
    // Restored data is not in any Raft entry, so only an entry of a term after the founding proves
    // that both histories began with the same data.
    return isEndKnown && committed.contains { $0.term > Term.founding }
      && coverage(by: lineage, of: cluster) == .complete
      && written.map(lineage.coverage) ?? .complete == .complete
      && (isWALWhole || !lineage.wasForced(after: commit))
  }
}

extension Entry {
  fileprivate var concernsOnlyMembers: Bool {
    guard kind == .normal else { return true }
    return switch try? EntryPayload(data) {
    case .empty: true
    case .legacy(let request): request.target != nil
    case .request(let envelope):
      envelope.kind == .clusterVersionSet || envelope.kind == .clusterMemberAttributesSet
    case nil: false
    }
  }
}
