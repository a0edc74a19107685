import Testing

@testable import ApusLauncher

@Test func aPartitionCutsOnlyTheLinksBetweenItsSides() {
  func cutLinks(_ members: [String], _ side: NetworkFault.Side) -> [String] {
    let faults = [NetworkFault(members: members, side: side, delay: nil)]
    let names = ["a", "b", "c"]
    return names.flatMap { from in
      names.filter { faults.delay(from: .member(from), to: $0) == nil }.map { from + $0 }
    } + names.filter { faults.delay(from: .client, to: $0) == nil }
  }
  #expect(cutLinks(["a", "b"], .otherMembers) == ["ac", "bc", "ca", "cb"])
  #expect(cutLinks(["a"], .members(["b"])) == ["ab", "ba"])
  #expect(cutLinks(["a"], .clients) == ["a"])
}

@Test func theWorstFaultOfALinkCounts() {
  let faults = [("a", .seconds(1)), ("b", Duration.seconds(2)), ("c", nil)].map {
    NetworkFault(members: [$0], side: .otherMembers, delay: $1)
  }
  #expect(faults.delay(from: .member("b"), to: "a") == .seconds(2))
  #expect(faults.delay(from: .member("c"), to: "a") == nil)
  #expect(faults.delay(from: .unknownPeer, to: "a") == nil)
}

@Test func aSeedFixesTheFaults() throws {
  func steps(_ seed: UInt64) -> [FaultSchedule.Step] {
    var schedule = FaultSchedule(seed: seed, names: ["a", "b", "c"])
    return (0..<7).map { _ in schedule.next() }
  }
  #expect(steps(1) == steps(1) && steps(1) != steps(2))
  #expect(Set(steps(1).map(\.fault.verb)) == [.kill, .pause, .isolate, .partition, .delay])
  for fault in steps(1).map(\.fault) {
    #expect(fault.members.count == 1 && fault.others != fault.members)
    #expect(try ControlRequest(parsing: fault.line) == fault)
  }
}
