package import ApusBase
import ApusIntegrity
package import RaftActor
import StoreActor

/// Decides whether a founder has run before, and whether its peers began with the same data. It does
/// no I/O.
///
/// A founder that has lost its data and starts under its old ID could vote twice in one term. Its WAL
/// looks like that of a first start, so only its peers can tell, by listing its client URLs. But a
/// founder asks for that listing as soon as it meets a leader (`Publication` in `RaftActor`). So what
/// a listing proves depends on how far the founder has got.
///
/// The check has limits. It needs a peer that lists the founder, and one that crashed just after
/// the first writes may not until it has a leader again. A member that joins asks only the first
/// peer that responds, and can acknowledge a few writes before it is listed. An emptied founder is
/// taken for one with other data if an etcd peer holds writes but lists no client URLs yet. And an
/// intact founder can be refused if it loses its first WAL write, because it usually announces
/// itself before that write is synced. Waiting for that sync would let a leader's hung disk hold up
/// the founding, and cost an election on slow disks.
package struct Founding: Sendable {
  enum Phase: CaseIterable {
    /// The founder has done nothing that could get it listed.
    case unused
    /// Its last vote before this start was for itself, so it may have led and lost its first entries.
    case campaigned
    /// It has known a leader in this run, or its WAL has ``HardState/hasMetLeader``.
    case metLeader
    /// Its ``Publisher`` has announced it. It may serve from now on, so it no longer exits over its
    /// initial data.
    case announced

    func hasRunBefore(listed listing: Listing) -> Bool {
      switch (self, listing) {
      case (.unused, .provisional), (.unused, .regular), (.campaigned, .regular): true
      case (_, .absent), (.campaigned, .provisional), (.metLeader, _), (.announced, _): false
      }
    }
  }

  /// What a founder does about a stranger.
  enum Verdict {
    case ignore
    /// It gives up its ID.
    case hasRunBefore
    /// It exits with ``FoundingData/mismatch(_:_:)``.
    case hasOtherData
  }

  let data: FoundingData
  private let member: MemberID
  private(set) var phase: Phase

  package init(of member: MemberID, with data: FoundingData, _ hardState: HardState) {
    (self.member, self.data) = (member, data)
    phase = hardState.hasMetLeader ? .metLeader : hardState.vote == member ? .campaigned : .unused
  }

  var isInProgress: Bool { phase != .announced }

  mutating func foundLeader() { if isInProgress { phase = .metLeader } }

  mutating func announce() { phase = .announced }

  /// Whether only a hash can show that this peer has other data. etcd sends no fingerprint.
  func needsHash(of peer: PeerState) -> Bool {
    isInProgress && peer.origin == nil && !hasRunBefore(accordingTo: peer)
  }

  /// Returns nil if the peer does not know its members yet.
  ///
  /// - Parameter hash: the peer's, if ``needsHash(of:)`` has asked for it. `peer` must be newer.
  func standing(of peer: PeerState, hash: PeerHashAnswer?) -> PeerGuard.Standing? {
    let hasOtherData =
      hash.map { !peer.members.isEmpty && data.differs(from: $0, of: peer) }
      ?? data.differs(fromOriginOf: peer)
    if hasOtherData || hasRunBefore(accordingTo: peer) { return .stranger }
    return isInProgress && peer.members.isEmpty ? nil : .kin
  }

  /// - Parameter canServe: whether the founder can have a quorum without the strangers.
  func verdict(on stranger: PeerState, canServe: Bool) -> Verdict {
    guard isInProgress else { return .ignore }
    // Only a peer that compares fingerprints too will ignore this member in return.
    let mayIgnore = canServe && data.differs(fromOriginOf: stranger)
    // After a restore, a member of the former cluster may still run, and list this one.
    if hasRunBefore(accordingTo: stranger), !(mayIgnore && data.isRestored) { return .hasRunBefore }
    return mayIgnore ? .ignore : .hasOtherData
  }

  private func hasRunBefore(accordingTo peer: PeerState) -> Bool {
    phase.hasRunBefore(listed: Listing(of: member, by: peer))
  }
}
