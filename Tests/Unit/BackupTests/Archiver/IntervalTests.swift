import ApusBase
import RaftActor
import StoreActor
import Synchronization
import Testing

@testable import ApusBackup

@Suite struct IntervalTests {
  private static let epoch: ArchiveTime = 1_000_000

  private let target = CountingTarget()

  private func member(_ id: MemberID) -> ScriptedMember {
    let member = ScriptedMember(id, on: target) { $0.interval = .seconds(30) }
    member.epoch = Self.epoch
    member.apply(1...1)
    return member
  }

  @Test func entriesWaitForTheIntervalAndNoFollowerStepsIn() throws {
    let members = [member(1), member(2)]
    for member in members {
      member.apply(2...3)
      member.wait(milliseconds: 29_000)
    }
    #expect(try target.restorableEntries() == [[1...1]] && !members[1].status.isWriter)
    members[0].wait(milliseconds: 700)
    #expect(try target.restorableEntries() == [[1...3]])
  }

  @Test func aFollowerWithAShortLogWaitsForTheNextSegment() throws {
    let leader = member(1)
    leader.apply(2...9)
    let follower = ScriptedMember(2, on: target) { $0.interval = .seconds(30) }
    follower.apply(8...9)
    for _ in 0..<45 {
      for member in [leader, follower] { member.wait(milliseconds: 1000) }
    }
    #expect(try target.restorableEntries() == [[1...9]] && follower.status.provedIndex == 9)
  }

  @Test func aCheckDoesNotWaitForTheInterval() {
    let leader = member(1)
    leader.apply(2...2)
    leader.step(.request(BackupRequest(.check, index: 2)))
    leader.wait(milliseconds: 700)
    #expect(leader.status.checkedIndex == 2)
  }

  @Test func aStartDoesNotWaitForTheIntervalEvenAfterARepeatedCheck() throws {
    let leader = member(1)
    let start = Bytes().withUnsafeBytes {
      InternalRequestEnvelope.wrap(
        field: InternalRequestEnvelope.Kind.clusterMemberAttributesSet.rawValue, payload: $0,
        requestID: 1, username: [])
    }
    leader.apply([Entry(term: 2, index: 2, data: start)])
    leader.step(.request(BackupRequest(.check, index: 1)))
    leader.wait(milliseconds: 700)
    #expect(try target.restorableEntries() == [[1...2]])
  }

  /// Each file is stored 29.6 s after its only entry, which would hide a clock that is as fast.
  @Test(arguments: [0, 29_000, -29_000] as [ArchiveTime])
  func timesAreRightOrRefused(clockError: ArchiveTime) throws {
    let leader = member(1)
    let next = ScriptedMember(2, leader: 2, on: target) { $0.interval = .seconds(30) }
    next.epoch = Self.epoch + 100_000 + clockError
    next.apply(1...1)
    for index in 2...4 as ClosedRange<LogIndex> {
      next.apply(index...index)
      for _ in 0..<400 {
        target.time.withLock { $0 = next.time - clockError }
        next.wait(milliseconds: 100)
      }
    }
    let history = try #require(leader.status.history)
    let timeline = try HistoryFiles(history, in: target)?.timeline(now: next.time)
    #expect(timeline?.segment(at: Self.epoch + 145_000)?.last.index == (clockError == 0 ? 3 : nil))
  }
}
