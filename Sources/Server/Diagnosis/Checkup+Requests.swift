import ApusBase
import ApusUsage

extension Checkup {
  private static let requestsShown = 5

  /// Lists the slowest requests, and the slowest of each other cause. They are no findings, because a
  /// healthy cluster has some too, and the other checks judge the causes that last.
  static func requests(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("requests")
    let silent = figures.members.filter { $0.slowRequests == nil }
    guard silent.count < figures.members.count else {
      outcome.unseen = ["no reports of slow requests"]
      return outcome
    }
    if !silent.isEmpty { outcome.unseen = ["slow requests: not reported by \(silent.labels)"] }
    let all = figures.members.flatMap { member in
      (member.slowRequests ?? []).map { (member: member.label, request: $0) }
    }
    outcome.seen =
      all.isEmpty
      ? "no slow ones reported for the last \(SlowRequest.minutes) minutes"
      : "the slowest of the last \(SlowRequest.minutes) minutes:"
    var causes: Set<String?> = []
    for (member, request) in all.sorted(by: { $0.request.took > $1.request.took }) {
      let isNewCause = causes.insert(request.longestStep?.name).inserted
      if isNewCause || outcome.details.count < requestsShown {
        outcome.details.append("\(member): \(describe(request))")
      }
    }
    return outcome
  }

  private static func describe(_ request: SlowRequest) -> String {
    func time(_ duration: Duration) -> String { NumberText.time(seconds: duration.inSeconds) }
    let key = request.key.isEmpty ? "" : " \(GoText.quote(request.key))"
    let end =
      switch request.code {
      case 0: "took"
      case StatusCode.cancelled.rawValue: "was given up after"
      default: "failed after"
      }
    let cause = request.longestStep
      .map { "; \($0.name) \(time($0.took)) (\($0.meaning))" }
    return "\(request.method)\(key) by \(request.client) \(end) \(time(request.took)), "
      + "\(time(request.age)) ago\(cause ?? "")"
  }
}

extension SlowRequest {
  fileprivate var longestStep: Step? { steps.max { $0.took < $1.took } }
}
