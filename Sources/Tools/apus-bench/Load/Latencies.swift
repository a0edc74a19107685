// A histogram of times.

import ApusBase
import Histogram

/// Times from 1 ns to 10 minutes, exact to three digits.
struct Latencies: Sendable {
  private var histogram = Histogram<UInt64>(
    highestTrackableValue: 600_000_000_000, numberOfSignificantValueDigits: .three)
  private(set) var count = 0
  /// The library's own mean adds up nanoseconds in 64 bits, which an hour of overload overflows.
  private var sum = 0.0
  private var sumOfSquares = 0.0

  mutating func record(_ time: Duration, count: Int = 1) {
    let value = min(time.nanoseconds, 600_000_000_000)
    histogram.record(value, count: UInt64(count))
    self.count += count
    sum += Double(value) * Double(count)
    sumOfSquares += Double(value) * Double(value) * Double(count)
  }

  mutating func add(_ other: Latencies) {
    histogram.add(other.histogram)
    count += other.count
    sum += other.sum
    sumOfSquares += other.sumOfSquares
  }

  func percentile(_ value: Double) -> UInt64 { histogram.valueAtPercentile(value) }

  var mean: Double { count == 0 ? 0 : sum / Double(count) }
  var deviation: Double {
    count == 0 ? 0 : max(0, sumOfSquares / Double(count) - mean * mean).squareRoot()
  }
  var least: UInt64 { count == 0 ? 0 : histogram.min }
  var most: UInt64 { count == 0 ? 0 : histogram.maxRecorded }
}
