import ApusBase
import ApusUsage

/// One request, or one event for one watcher.
public struct LoadSample: Sendable {
  public enum Kind: Sendable { case read, write, failedWrite, event }

  /// Empty if the request counts only for its client.
  let key: ShortKey
  let kind: Kind
  let bytesIn: Int
  let bytesOut: Int
  let client: String
  let priority: Double

  static func weight(bytes: Int) -> Double { Double(UsageFigures.operationWeight + bytes) }

  /// - Parameter count: how many requests or events the sample stands for.
  func figures(times count: Int) -> UsageFigures {
    var figures = UsageFigures()
    switch kind {
    case .read: figures.reads = count
    case .write, .failedWrite: figures.writes = count
    case .event: figures.events = count
    }
    (figures.bytesIn, figures.bytesOut) = (bytesIn * count, bytesOut * count)
    return figures
  }
}

/// A bounded sample of the last minute's requests and watch events.
///
/// This is threshold sampling. An item's priority is its weight divided by a uniform random number,
/// and the item is kept if that exceeds a threshold. A kept item stands for `threshold / weight`
/// items, or for itself if it is heavier. Unlike counters, the sample can afterwards be grouped by
/// any prefix, and reduced to what one user may read.
struct LoadWindow: Sendable {
  struct Period: Sendable {
    let start: Instant
    var samples: [LoadSample] = []
    /// It doubles whenever the period is full. While it is 0, everything is kept.
    var threshold = 0.0
  }

  static let samplesPerPeriod = 2048
  private static let periodSeconds = 10.0
  private static let seconds = 60.0

  /// Oldest first, and never empty.
  private(set) var periods = [Period(start: .zero)]

  var threshold: Double { periods[periods.count - 1].threshold }

  mutating func add(_ sample: LoadSample) {
    guard sample.priority > threshold else { return }
    let last = periods.count - 1
    periods[last].samples.append(sample)
    while periods[last].samples.count >= Self.samplesPerPeriod {
      let raised = 2 * max(threshold, LoadSample.weight(bytes: 0))
      periods[last].threshold = raised
      // `removeAll(where:)` would copy each sample several times, by swapping.
      periods[last].samples = periods[last].samples.filter { $0.priority > raised }
    }
  }

  /// The window covers a minute, give or take half a period.
  mutating func advance(to now: Instant) {
    if now.seconds(since: periods[periods.count - 1].start) >= Self.periodSeconds {
      periods.append(Period(start: now))
    }
    periods.removeAll { now.seconds(since: $0.start) >= Self.seconds + Self.periodSeconds / 2 }
  }
}
