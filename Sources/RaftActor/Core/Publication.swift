import ApusBase

/// How far the cluster is from recording that this member has run, which it does by listing the
/// member's client URLs.
///
/// Peers refuse an emptied founder only if they list it. So a new founder proposes that listing, its
/// *introduction*, ahead of its responses to each leader. The first writes that it acknowledges are
/// then committed together with it. An ordinary proposal would come too late, especially after a
/// change of leader.
///
/// Until a founder has an entry of a leader, its WAL looks like an emptied one. The *mark*,
/// ``HardState/hasMetLeader``, tells them apart after a crash. `Founding` in the module
/// `ApusBootstrap` makes that decision.
struct Publication: Sendable {
  private enum Phase {
    case unmarked
    /// The introduction and all later messages wait until the mark is durable.
    case syncingMark
    case marked
    case complete
  }

  private var phase: Phase
  /// The last term in which the member has introduced itself.
  private var introducedTerm: Term = 0

  init(isNew: Bool, _ hardState: HardState) {
    phase = !isNew ? .complete : hardState.hasMetLeader ? .marked : .unmarked
  }

  var isComplete: Bool { phase == .complete }
  var hasMark: Bool { phase == .syncingMark || phase == .marked }
  var holdsMessages: Bool { phase == .syncingMark }

  /// Returns true once in each term, until the publication is complete.
  mutating func beginIntroduction(in term: Term) -> Bool {
    !isComplete && exchange(&introducedTerm, with: term) != term
  }

  mutating func setMark(awaitingSync: Bool) {
    if phase == .unmarked { phase = awaitingSync ? .syncingMark : .marked }
  }

  mutating func markSynced() { if phase == .syncingMark { phase = .marked } }

  /// This drops the mark. The member has entries of a leader by now, and they precede the next hard
  /// state in the WAL.
  mutating func complete() { phase = .complete }
}
