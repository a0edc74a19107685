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

  static func random(_ generator: inout SeededGenerator) -> FlowOptions {
    func sometimes(_ range: ClosedRange<Int>) -> Int? {
      Int.random(in: 0..<3, using: &generator) == 0 ? .random(in: range, using: &generator) : nil
    }
    return FlowOptions(
      writeWindowBytes: sometimes(1...4_000), memoryBytes: sometimes(64_000...200_000) ?? .max,
      compactionPause: sometimes(1...20).map { .milliseconds($0) },
      linkBytesPerSecond: sometimes(200_000...5_000_000), openLoopRate: sometimes(10...80) ?? 0)
  }
}
