import ApusActors
import Testing

@testable import ApusTCPGateway

@Suite struct EndpointRotationTests {
  private func rotation(_ records: (priority: UInt16, weight: UInt16)...) -> EndpointRotation {
    EndpointRotation(
      records.map { ServiceRecord(host: "h", port: 1, priority: $0.priority, weight: $0.weight) })
  }

  private func choices(_ rotation: inout EndpointRotation, _ count: Int) -> [Int?] {
    (0..<count).map { _ in rotation.next(skipping: []) }
  }

  @Test func equalEndpointsAreChosenRoundRobin() {
    var rotation = rotation((0, 0), (0, 0), (0, 0))
    #expect(choices(&rotation, 6) == [0, 1, 2, 0, 1, 2])
  }

  @Test func connectionsAreSharedByWeight() {
    var rotation = rotation((0, 3), (0, 1))
    #expect(choices(&rotation, 40).count { $0 == 0 } == 30)
  }

  @Test func aHigherPriorityNumberIsOnlyAFallback() {
    var rotation = rotation((20, 9), (10, 1))
    #expect(choices(&rotation, 3) == [1, 1, 1])
    #expect(rotation.next(skipping: [1]) == 0)
    _ = rotation.deactivate(1)
    #expect(choices(&rotation, 1) == [0])
    _ = rotation.deactivate(0)
    #expect(choices(&rotation, 1) == [nil])
    _ = rotation.activate(1)
    #expect(choices(&rotation, 1) == [1])
  }
}
