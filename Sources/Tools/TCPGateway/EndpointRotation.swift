import ApusActors

/// Decides which endpoint gets the next connection.
///
/// The active endpoints with the lowest priority number share the connections in proportion to
/// their weights (RFC 2782), by smooth weighted round-robin.
struct EndpointRotation {
  /// An endpoint with weight 0 gets this many times fewer connections than one with weight 1.
  private static let weightScale = 100

  let endpoints: [ServiceRecord]
  private(set) var inactive: Set<Int> = []
  private var credits: [Int]

  init(_ endpoints: [ServiceRecord]) {
    self.endpoints = endpoints
    credits = endpoints.map { _ in 0 }
  }

  /// - Parameter tried: endpoints that have already failed for this client.
  /// - Returns: nil if no active endpoint is left.
  mutating func next(skipping tried: Set<Int>) -> Int? {
    let active = endpoints.indices.filter { !inactive.contains($0) && !tried.contains($0) }
    let priority = active.map { endpoints[$0].priority }.min()
    let candidates = active.filter { endpoints[$0].priority == priority }
    var total = 0
    for index in candidates {
      let share = max(1, Int(endpoints[index].weight) * Self.weightScale)
      credits[index] += share
      total += share
    }
    guard let chosen = candidates.max(by: { credits[$0] < credits[$1] }) else { return nil }
    credits[chosen] -= total
    return chosen
  }

  /// - Returns: whether the endpoint was active.
  mutating func deactivate(_ index: Int) -> Bool { inactive.insert(index).inserted }

  /// - Returns: whether the endpoint was inactive.
  mutating func activate(_ index: Int) -> Bool { inactive.remove(index) != nil }
}
