import Testing

/// Starts a suite that has real deadlines only when the task pool has a thread to spare.
///
/// Swift Testing starts all tests at once, and many of them compute for seconds without suspending.
/// Until that backlog is gone, every task that resumes waits behind it, whatever its priority.
struct AfterBusyTests: SuiteTrait, TestScoping {
  @concurrent func provideScope(
    for test: Test, testCase: Test.Case?,
    performing function: @concurrent @Sendable () async throws -> Void
  ) async throws {
    let began = ContinuousClock.now
    var quietSince = began
    while .now - quietSince < .seconds(3), .now - began < .seconds(1800) {
      let due = ContinuousClock.now + .milliseconds(20)
      try await Task.sleep(until: due)
      if .now - due > .milliseconds(100) { quietSince = .now }
    }
    try await function()
  }
}
