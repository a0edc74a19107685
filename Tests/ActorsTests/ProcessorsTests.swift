import Testing

@testable import ApusActors

@Test func processorsOfAContainersQuota() {
  let quotas = ["max 100000\n", "450000 100000\n", "50000 100000\n", ""]
  #expect(quotas.map { Processors.count(allowedBy: Array($0.utf8)) } == [nil, 4, 1, nil])
}
