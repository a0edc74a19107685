import ArgumentParser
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

private let members = ["a", "b", "c", "d"].map {
  MemberReport(
    name: $0, pid: 1, state: "running", role: $0 == "c" ? .leader : .follower, uptimeSeconds: 1,
    restarts: 0, clientURL: "", peerURL: "", dataPath: "", hasClients: $0 < "c")
}

private func steps(_ seed: UInt64, count: Int, _ words: String...) throws -> [FaultSchedule.Step] {
  var schedule = try FaultOptions.parse(words).schedule(seed: seed)
  return (0..<count).map { _ in schedule.next() }
}

@Test func aSeedFixesTheFaults() throws {
  let first = try steps(1, count: 14)
  #expect(try first == steps(1, count: 14) && first != steps(2, count: 14))
  #expect(Set(first.map(\.kind)) == Set(FaultKind.allCases))
  for fault in first.map({ FaultSchedule.request(for: $0, among: members) }) {
    #expect(fault.members.count == 1 && fault.others != fault.members)
    #expect(try ControlRequest(parsing: fault.line) == fault)
  }
}

@Test(arguments: 1...20) func longFaultsOutlastTheLeasesAtEachMemberInUse(seed: UInt64) throws {
  let long = try steps(seed, count: 5).filter {
    FaultSchedule.length(of: $0, leaseSeconds: 16) > .seconds(16)
  }
  #expect(long.allSatisfy { $0.kind.cutsOff })
  #expect(
    long.flatMap { FaultSchedule.request(for: $0, among: members).members }.sorted() == ["a", "b"])
  #expect(long.allSatisfy { FaultSchedule.length(of: $0, leaseSeconds: 0) <= .seconds(5) })
}

@Test func faultsPreferTheLeaderAndTheMembersInUse() throws {
  let hits = try steps(1, count: 300).map { FaultSchedule.request(for: $0, among: members).members }
  #expect(hits.count { $0 == ["c"] } > 60 && (1..<30).contains(hits.count { $0 == ["d"] }))
}

@Test func optionsChooseTheKindsAndLengthsOfFaults() throws {
  for step in try steps(1, count: 20, "--fault-kinds=pause,delay", "--fault-length=7s-8s") {
    #expect([.pause, .delay].contains(step.kind))
    #expect(
      (.seconds(7) ... .seconds(8)).contains(FaultSchedule.length(of: step, leaseSeconds: 32)))
  }
  #expect(try steps(1, count: 9, "--fault-kinds=delay").allSatisfy { !$0.outlastsLeases })
  for word in ["--fault-kinds=", "--fault-kinds=fire", "--fault-length=5", "--fault-length=2s-1s"] {
    #expect(throws: (any Error).self) { try FaultOptions.parse([word]) }
  }
}
