import ApusBase

/// What a leader knows about a voter that could succeed it.
struct Candidate: Sendable {
  /// Smaller differences between commit times are noise.
  private static let resolutionMilliseconds = 10

  let id: MemberID
  let priority: Int
  let progress: Observation.Progress
  let isResponsive: Bool
  /// Nil unless the voter has responded recently.
  let report: MemberReport?
  /// The leader's own round trip to it, in milliseconds.
  let roundTrip: Int?

  var isFit: Bool { report?.pilot.map { $0.canLead && !$0.isLeaving } ?? true }

  /// Empty for etcd.
  var delays: Delays {
    // The numbers come from another process, and sums of them must not overflow.
    report?.pilot?.delays.mapValues { Int(UInt32(clamping: $0)) } ?? [:]
  }

  /// The milliseconds that each commit would wait for this voter as the leader. Its disk does not count,
  /// because a commit needs the disks of a quorum, whoever leads.
  var leadingDelay: Int { (delays[.cpu] ?? 0) + (delays[.network] ?? roundTrip ?? 0) }

  /// A member that has just stopped still counts as responsive, but no longer replicates.
  var presence: Int { (isResponsive ? 2 : 0) + (progress.isReplicating ? 1 : 0) }

  /// The best successor has the highest rank.
  ///
  /// - Parameter lagTicksMax: a voter that lags further would keep the cluster waiting for its syncs.
  func rank(lagTicksMax: Int) -> [Int] {
    let merits = [isFit, progress.lagTicks <= lagTicksMax].map { $0 ? 1 : 0 }
    return [presence] + merits
      + [priority, -leadingDelay / Self.resolutionMilliseconds, Int(clamping: progress.match)]
  }
}
