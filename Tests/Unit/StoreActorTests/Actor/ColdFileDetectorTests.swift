import ApusBase
import ApusScheduling
import Testing

@testable import StoreActor

struct ColdFileDetectorTests {
  @Test(arguments: [([3, 0, 3], false), ([2, 2], true), ([4, 0], true)])
  func onlyConsecutiveFaultsCount(faults: [Int], isCold: Bool) {
    var detector = ColdFileDetector()
    for count in faults { detector.check(storeFaults: count) { .zero } }
    #expect(detector.isCold == isCold)
  }

  @Test(arguments: [(1000, true), (9000, false)])
  func rareFaultsDoNotKeepTheFilesCold(rowsPerFault: Int, isCold: Bool) {
    var detector = ColdFileDetector()
    detector.check(storeFaults: Limits.coldPageFaults) { .zero }
    for _ in 0..<20 {
      detector.readerFetched(rows: rowsPerFault, faults: 1) { .zero }
      detector.check(storeFaults: 0) { .zero }
    }
    #expect(detector.isCold == isCold)
  }

  @Test(arguments: [false, true])
  func aRelapseNeedsMoreRows(isSoon: Bool) {
    var detector = ColdFileDetector()
    for now in [Instant.zero, isSoon ? .zero : Instant.zero + Limits.coldTime] {
      detector.check(storeFaults: Limits.coldPageFaults) { now }
      detector.readerFetched(rows: 10_000, faults: 0) { now }
      detector.check(storeFaults: 0) { now }
    }
    #expect(detector.isCold == isSoon)
  }

  @Test(arguments: [false, true], [0, 1])
  func manyRowsWithoutAFaultEndTheColdTime(awaitsReadAhead: Bool, faults: Int) {
    var detector = ColdFileDetector(awaitsReadAhead: awaitsReadAhead)
    detector.check(storeFaults: Limits.coldPageFaults) { .zero }
    detector.readerFetched(rows: 10_000, faults: faults) { .zero }
    detector.check(storeFaults: 0) { .zero }
    #expect(detector.isCold == (awaitsReadAhead || faults > 0))
    detector.check(storeFaults: 0) { Instant.zero + Limits.coldTime }
    #expect(detector.isCold == awaitsReadAhead)
  }
}
