import ApusBase

/// The limits of flow control in a run of the member layer, and the load and links that meet them.
struct FlowOptions: Sendable {
  /// Nil adapts the window, as by default.
  var writeWindowBytes: Int?
  var memoryBytes = Int.max
  var compactionPause: Duration?
  /// The bandwidth of each direction between two members; nil is unlimited.
  var linkBytesPerSecond: Int?
  /// Requests per second of one further client that does not wait for responses.
  var openLoopRate = 0
  /// The part of the log that members keep in memory; nil is the production limit.
  var retainedLogBytes: Int?
  /// How often the time of a sync changes in 1,000 seconds.
  var diskSpeedChanges = 0
  var drill: Drill?
  /// Whether half of the processes lack the failover extensions.
  var isMixed = false

  static func random(_ generator: inout SeededGenerator) -> FlowOptions {
    func sometimes(_ range: ClosedRange<Int>) -> Int? {
      Int.random(in: 0..<3, using: &generator) == 0 ? .random(in: range, using: &generator) : nil
    }
    var options = FlowOptions(
      writeWindowBytes: sometimes(1...4_000), memoryBytes: sometimes(64_000...200_000) ?? .max,
      compactionPause: sometimes(1...20).map { .milliseconds($0) },
      linkBytesPerSecond: sometimes(200_000...5_000_000), openLoopRate: sometimes(10...80) ?? 0,
      retainedLogBytes: sometimes(0...10_000), diskSpeedChanges: sometimes(100...1_000) ?? 0)
    options.isMixed = sometimes(0...0) != nil
    // The smallest budgets hold so few calls that those lost with a leader use them up.
    if options.memoryBytes == .max {
      options.drill = Drill.allCases.randomElement(using: &generator)
    }
    return options
  }
}
