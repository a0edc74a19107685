import ApusBase

/// How well each member has kept up with the leader, during one term.
///
/// A member keeps up if it responds and has the entries that were committed an election timeout or
/// two ago. Unlike a distance in entries, that means the same under any load. A member whose disk
/// hangs still responds to heartbeats, but does not keep up.
struct FollowerHealth: Sendable {
  private struct Record {
    var heardAt: Instant
    /// The current period in which the member has kept up without interruption.
    var keptUp: ClosedRange<Instant>?
  }

  private let timeout: Duration
  private let leader: MemberID
  private var records: [MemberID: Record] = [:]
  private var required: LogIndex
  private var nextRequired: (index: LogIndex, from: Instant)
  private let beganAt: Instant
  private var now: Instant

  init(_ observation: Observation, electionTimeout: Duration, now: Instant) {
    timeout = electionTimeout
    leader = observation.id
    required = observation.commit
    nextRequired = (observation.commit, now + electionTimeout)
    beganAt = now
    self.now = now
  }

  mutating func update(_ observation: Observation, now: Instant) {
    // A leader that was paused has heard nobody, which says nothing about the others.
    if now - self.now > timeout { records = [:] }
    self.now = now
    if now >= nextRequired.from {
      required = nextRequired.index
      nextRequired = (observation.commit, now + timeout)
    }
    var updated: [MemberID: Record] = [:]
    for (id, progress) in observation.progress {
      var record = records[id] ?? Record(heardAt: now)
      if let period = record.keptUp, now - period.upperBound > timeout { record.keptUp = nil }
      if progress.isActive {
        record.heardAt = now
        if progress.match >= required { record.keptUp = (record.keptUp?.lowerBound ?? now)...now }
      }
      updated[id] = record
    }
    records = updated
  }

  /// Whether the term is so young that a healthy member may not count as stable yet.
  var isInconclusive: Bool { now - beganAt < timeout * 4 }

  func isHealthy(_ id: MemberID) -> Bool { id == leader || records[id]?.keptUp != nil }

  /// Healthy for long enough to be given a vote or the leadership, or to be relied on.
  func isStable(_ id: MemberID) -> Bool {
    id == leader
      || records[id]?.keptUp.map { $0.upperBound - $0.lowerBound >= timeout * 2 } ?? false
  }

  /// A quorum check makes every member inactive for a round trip, which this bridges.
  func wasJustHeard(_ id: MemberID) -> Bool {
    records[id]?.keptUp.map { now - $0.upperBound <= timeout / 2 } ?? false
  }

  func isSilent(_ id: MemberID) -> Bool { silence(of: id) >= timeout * 2 }

  /// Silent for longer than a restart usually takes.
  func isGone(_ id: MemberID) -> Bool { silence(of: id) >= timeout * 30 }

  /// Whether the stable ones among these voters are a quorum of `count` voters.
  func hasQuorum(_ voters: [ClusterView.Member], of count: Int) -> Bool {
    voters.count { isStable($0.id) } > count / 2
  }

  private func silence(of id: MemberID) -> Duration {
    id == leader ? .zero : records[id].map { now - $0.heardAt } ?? .zero
  }
}
