import ApusBase

/// Since when this member has been connected to each other one.
struct LinkTimes {
  /// A link that has broken must hold for this long, as every link must in etcd (`HealthInterval`).
  private static let stableAfter: Duration = .seconds(5)

  private var since: [MemberID: Instant] = [:]
  private var broken: Set<MemberID> = []

  /// - Parameter hasRun: whether the member has published its client URLs. While it founds or joins
  ///   the cluster, a failed connection is no sign of flapping.
  mutating func changed(_ member: MemberID, isActive: Bool, hasRun: Bool = true, now: Instant) {
    if !isActive {
      since[member] = nil
      if hasRun { broken.insert(member) } else { broken.remove(member) }
    } else if since[member] == nil {
      since[member] = now
    }
  }

  func isConnected(_ member: MemberID) -> Bool { since[member] != nil }

  /// Whether the connection has held since `time` or longer.
  func isConnected(_ member: MemberID, since time: Instant) -> Bool {
    self.since[member].map { $0 <= time } ?? false
  }

  /// Whether the member is connected, and its link is not flapping.
  func isStable(_ member: MemberID, now: Instant) -> Bool {
    since[member].map { !broken.contains(member) || $0 + Self.stableAfter <= now } ?? false
  }
}
