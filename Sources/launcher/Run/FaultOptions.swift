import ApusBase
import ArgumentParser

/// What `launcher run --faults` injects.
struct FaultOptions: ParsableArguments {
  private static let kindNames = FaultKind.allCases.map(\.rawValue).joined(separator: ", ")

  @Option(
    help: ArgumentHelp(
      "Some of these, separated by commas: \(kindNames). (default: all)", valueName: "kinds"))
  var faultKinds: String?

  @Option(
    help: ArgumentHelp(
      "How long each fault lasts, as in 10s or 2s-8s. (default: 1s-5s, and some outlast the leases in use)",
      valueName: "time"))
  var faultLength: String?

  @Flag(help: "Do not wait for the first client.")
  var faultsAtOnce = false

  /// The arguments that repeat these options.
  var arguments: [String] {
    (faultKinds.map { ["--fault-kinds=\($0)"] } ?? [])
      + (faultLength.map { ["--fault-length=\($0)"] } ?? [])
      + (faultsAtOnce ? ["--faults-at-once"] : [])
  }

  func validate() throws { _ = try schedule(seed: 0) }

  func schedule(seed: UInt64) throws -> FaultSchedule {
    let kinds = try faultKinds?.split(separator: ",", omittingEmptySubsequences: false).map {
      word in
      guard let kind = FaultKind(rawValue: word.lowercased()) else {
        throw ValidationError("--fault-kinds takes some of these: \(Self.kindNames).")
      }
      return kind
    }
    return FaultSchedule(seed: seed, kinds: kinds ?? FaultKind.allCases, lengths: try lengths())
  }

  private func lengths() throws -> ClosedRange<Duration>? {
    guard let faultLength else { return nil }
    let bounds = faultLength.split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
      .map { (try? GoDuration.parse(String($0))) ?? .zero }
    guard let low = bounds.first, let high = bounds.last, .milliseconds(1) <= low, low <= high,
      high <= .seconds(3600)
    else {
      throw ValidationError(
        "--fault-length takes a time or a range from 1ms to 1h, as in 10s or 2s-8s.")
    }
    return low...high
  }
}
