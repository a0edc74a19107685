import ApusBase

/// Whether this member is much slower than the other voters.
///
/// No fixed threshold suits all machines (Lu et al., "One-Size-Fits-None", NSDI 2025).
struct Comparison: Sendable {
  /// A leader has more work than its followers, so a smaller difference proves nothing.
  private static let slowFactor = 4

  /// Why this member is much slower than a quorum of the others, or than all that respond; nil if
  /// it is not.
  let cause: DelayCause?
  /// Whether every write waits for this member, or would if a faster voter failed.
  let lacksReserve: Bool

  /// - Parameter others: the reports of the other voters that have responded.
  init(_ own: Delays, _ observation: Observation, others: [PilotReport]) {
    let quorum = observation.quorum
    func faster(_ cause: DelayCause) -> [PilotReport] {
      others.filter { $0.delays[cause] ?? .max < (own[cause] ?? 0) / Self.slowFactor }
    }
    let cause = DelayCause.allCases.first { faster($0).count >= max(1, min(quorum, others.count)) }
    self.cause = cause
    lacksReserve =
      cause.map { faster($0).count <= quorum } == true
      && observation.view[id: observation.id]?.isLearner == false
  }
}
