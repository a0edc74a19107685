import ApusBase

enum FaultKind: String, CaseIterable, Sendable {
  case kill, pause, partition, isolate
  case isolateClients = "isolate-clients"
  case delay
  case delayClients = "delay-clients"

  /// Whether the member's clients can no longer renew their leases there.
  var cutsOff: Bool { [.kill, .pause, .isolate, .isolateClients].contains(self) }

  var verb: ControlVerb {
    switch self {
    case .kill: .kill
    case .pause: .pause
    case .partition: .partition
    case .isolate, .isolateClients: .isolate
    case .delay, .delayClients: .delay
    }
  }

  var remedy: ControlVerb { self == .kill ? .restart : self == .pause ? .resume : .heal }
}

/// The endless series of faults that a seed stands for. Each affects one member.
struct FaultSchedule {
  struct Step: Equatable {
    /// The time without a fault before this one.
    let rest: Duration
    let kind: FaultKind
    let target: Target
    let length: Duration
    /// Whether it is to last longer than the leases that are in use.
    let outlastsLeases: Bool
    /// Chooses the other end of a partition, and the length of a delay.
    fileprivate let choice: Int
  }

  /// The numbers select one of several members.
  enum Target: Equatable { case leader, used(Int), any(Int) }

  static let usualLengths = Duration.seconds(1)...(.seconds(5))
  /// A new leader gives all leases their full time again, and an election timeout on top.
  private static let leaseMargin = Duration.seconds(4)
  /// Every third fault is a long one, beginning with the second.
  private static let longPeriod = 3

  private let kinds: [FaultKind]
  private let lengths: ClosedRange<Duration>?
  private var generator: SeededGenerator
  private var round: [FaultKind] = []
  private var count = 0
  private var longTarget = 0

  /// - Parameter lengths: nil gives the usual ones, and some long faults.
  init(seed: UInt64, kinds: [FaultKind] = FaultKind.allCases, lengths: ClosedRange<Duration>? = nil)
  {
    (self.kinds, self.lengths) = (kinds, lengths)
    generator = SeededGenerator(seed: seed)
    longTarget = draw(0..<60)
  }

  mutating func next() -> Step {
    count += 1
    let isLong = lengths == nil && count % Self.longPeriod == 2 && kinds.contains(where: \.cutsOff)
    // Every kind comes once before any repeats, so that a short run meets most of them.
    if !round.contains(where: { !isLong || $0.cutsOff }) { round += kinds }
    let candidates = round.indices.filter { !isLong || round[$0].cutsOff }
    let kind = round.remove(at: candidates[draw(candidates.indices)])
    let number = draw(0..<60)
    let targets: [Target] = [.leader, .leader, .used(number), .used(number), .any(number)]
    // The long faults go round the members in use, so that each lease holder meets one.
    if isLong { longTarget += 1 }
    let range = lengths ?? Self.usualLengths
    let milliseconds =
      Int(range.lowerBound.wholeMilliseconds)..<Int(range.upperBound.wholeMilliseconds) + 1
    return Step(
      rest: .milliseconds(draw(500..<2000)), kind: kind,
      target: isLong ? .used(longTarget) : targets[draw(targets.indices)],
      length: .milliseconds(draw(milliseconds)), outlastsLeases: isLong, choice: draw(0..<1000))
  }

  /// - Parameter leaseSeconds: the longest lease in use, or 0.
  static func length(of step: Step, leaseSeconds: Int) -> Duration {
    step.outlastsLeases && leaseSeconds > 0 ? .seconds(leaseSeconds) + leaseMargin : step.length
  }

  /// - Parameter members: at least two.
  static func request(for step: Step, among members: [MemberReport]) -> ControlRequest {
    func pick(_ number: Int, _ isWanted: (MemberReport) -> Bool) -> String {
      let wanted = members.contains(where: isWanted) ? members.filter(isWanted) : members
      return wanted[number % wanted.count].name
    }
    let name =
      switch step.target {
      case .leader: pick(0) { $0.role == .leader }
      case .used(let number): pick(number) { $0.hasClients == true }
      case .any(let number): pick(number) { _ in true }
      }
    var request = ControlRequest(step.kind.verb, members: [name])
    request.atClients = step.kind == .isolateClients || step.kind == .delayClients
    if request.verb == .partition { request.others = [pick(step.choice) { $0.name != name }] }
    if request.verb == .delay { request.time = .milliseconds(20 + step.choice % 29 * 10) }
    return request
  }

  /// `Int.random` may change its algorithm with Swift's version, and with it a seed's meaning.
  private mutating func draw(_ range: Range<Int>) -> Int {
    range.lowerBound + Int(generator.next() % UInt64(range.count))
  }
}
