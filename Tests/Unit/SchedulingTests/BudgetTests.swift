import Testing

@testable import ApusScheduling

struct BudgetTests {
  @Test func aPermitReturnsItsBytesWhenItIsDestroyed() {
    let budget = Budget(limit: 10)
    let part = Budget(within: budget)
    var permit = Permit(of: part)
    permit.resize(to: 12)
    #expect(budget.available == -2 && part.used == 12)
    _ = consume permit
    #expect(budget.used == 0 && part.used == 0)
  }

  @Test func growthBeyondTheLimitIsRefusedButShrinkingIsNot() {
    let budget = Budget(limit: 10)
    var first = Permit(of: budget)
    var second = Permit(of: budget)
    var results = [first.tryResize(to: 10), second.tryResize(to: 1)]
    second.resize(to: 8)
    results += [first.tryResize(to: 4), first.tryResize(to: 5)]
    #expect(results == [true, false, true, false] && budget.used == 12)
    _ = (first.bytes, second.bytes)
  }

  @Test func severalOfTheLargestRequestsAlwaysFit() {
    let memory = MemoryBudget(bytes: MemoryBudget.bytesMin, requestBytesMax: 100 << 20)
    #expect(memory.incoming.limit > 200 << 20 && memory.queued.limit > 200 << 20)
  }

  @Test func aConnectionLeavesAQuarterAndTheLastOneStillGetsASlice() {
    let memory = MemoryBudget(bytes: 64 << 20)
    var held = Permit(of: memory.responses)
    while memory.admitsResponse(1 << 20, held: held.bytes) { held.resize(to: held.bytes + 1 << 20) }
    #expect(memory.responses.used == 24 << 20 && memory.admitsResponse(100 << 20, held: 0))
    let sizes = [64 << 10, 256 << 10, 257 << 10]
    held.resize(to: 32 << 20)
    #expect(sizes.map { memory.admitsResponse($0, held: 0) } == [true, true, false])
    held.resize(to: 1 << 30)
    #expect(sizes.map { memory.admitsResponse($0, held: 0) } == [true, false, false])
    #expect(!memory.admitsResponse(64 << 10, held: 1) && memory.pacedSliceBytes == 64 << 10)
    held.resize(to: 0)
  }

  private static let cgroups: [([String: String], Int?)] = [
    ([:], nil),
    (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n"], nil),
    (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "1000\n"], 1000),
    // A systemd slice limits the service below it.
    (
      [
        "/proc/self/cgroup": "0::/a.slice/b.service\n",
        "/sys/fs/cgroup/a.slice/memory.max": "500\n",
        "/sys/fs/cgroup/a.slice/b.service/memory.max": "900\n",
      ], 500
    ),
    // Version 1, in a container that sees only its own cgroup.
    (
      [
        "/proc/self/cgroup": "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes": "700\n",
      ], 700
    ),
  ]

  @Test(arguments: cgroups) func theLowestCgroupLimitCounts(files: [String: String], limit: Int?) {
    #expect(MemoryLimit.cgroupLimit { files[$0] } == limit)
  }
}

struct LimitsTests {
  @Test func relationsHold() {
    let share = Limits.writeQueueBytes / Limits.sharesPerQueue
    #expect(Limits.operationCost <= Limits.writeQuantum && Limits.writeQuantum * 8 <= share)
    #expect(Limits.writeQueueBytes < Limits.clientQueueBytes)
    #expect(Limits.clientQueueBytes < Limits.requestMemoryBytesMax)
    #expect(Limits.smallResponseBytes < Limits.socketBytesMax)
    let smallest = MemoryBudget(bytes: MemoryBudget.bytesMin)
    #expect(smallest.queued.limit >= 2 * Limits.writeQueueBytes)
    #expect(smallest.responses.limit >= 2 * Limits.concurrentResponseBytes)
    #expect(Limits.writeQueueBytes < Limits.retainedLogBytes)
    #expect(Limits.inflightLogBytesMax < Limits.uncommittedLogBytesMax)
    #expect(Limits.renewalsPerBatch * 11 < 64 << 10)
    #expect(Limits.readTimePerTurn <= Limits.workTimePerTurn)
    #expect(Limits.readerBatchBytes < Limits.watchQueueBytes)
    #expect(Limits.earlyCommitBytes < Limits.commitBytes)
    #expect(Limits.commitBytes * (Limits.commitsInFlight + 1) < Limits.unstoredBytesMax)
  }

  @Test func aRestGrowsWithTheWorkUpToABound() {
    #expect(Limits.scrubbing.rest(after: .milliseconds(2)) == .milliseconds(18))
    #expect(Limits.maintenance.rest(after: .zero) == .milliseconds(1))
    #expect(Limits.maintenance.rest(after: .seconds(60)) == .milliseconds(50))
  }
}
