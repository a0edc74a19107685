import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Long answers are made as fast as they are taken, and are the same as those made at once.
struct PacedRangeTests {
  private static let keys = 3000
  private static let all = range { _ in }

  private let harness: StoreHarness

  /// Half of the values are in the file, apart from the tree; the others are still buffered.
  init() throws {
    harness = try StoreHarness()
    try harness.fill("k", Self.keys, value: String(repeating: "o", count: 1000))
    harness.halfASecond()
    try harness.fill("k", Self.keys / 2, value: String(repeating: "n", count: 900))
  }

  private static func range(_ change: (inout Etcdserverpb_RangeRequest) -> Void) -> RangeOperation {
    Etcdserverpb_RangeRequest.with("k", "l", change).operation
  }

  private func settle() {
    harness.now += 1_000_000_000
    harness.settle()
    while harness.record.compactionPauses > 0 {
      harness.endPauses()
      harness.settle()
    }
  }

  private func atOnce(_ request: RangeOperation) throws -> Bytes {
    let id = harness.read(.range(request))
    settle()
    let reply = try #require(harness.reply(to: id))
    return try reply.outcome.message + reply.rest.flatMap(\.self)
  }

  private func begin(_ request: RangeOperation = all) -> UInt64 {
    let id = harness.read(.range(request, takesPieces: true))
    settle()
    return id
  }

  // In a debug build, `joined()` copies byte by byte, which takes seconds.
  private var sent: Bytes { harness.record.pieces.flatMap(\.pieces).flatMap(\.self) }
  private var hasEnded: Bool { harness.record.pieces.last?.isLast == true }

  private func takeRest(of id: UInt64) {
    for _ in 0..<100 where !hasEnded {
      harness.store.inbox.send(.continueRead(id: id))
      settle()
    }
  }

  private func expectSent(_ expected: Bytes, sourceLocation: SourceLocation = #_sourceLocation) {
    let announced = harness.record.pieces.compactMap(\.announces)
    let isSame = sent == expected
    #expect(hasEnded && isSame && announced == [expected.count], sourceLocation: sourceLocation)
  }

  private func compact(at revision: Int64) throws -> UInt64 {
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (revision, true) })
  }

  @Test(arguments: [0, 2000, 2999, 3000] as [Int64], [0, 25, 40] as [Int64])
  func theAnswerIsTheSameWhateverIsWrittenMeanwhile(limit: Int64, revision: Int64) throws {
    let request = Self.range { ($0.limit, $0.revision) = (limit, revision) }
    let expected = try atOnce(request)
    let id = begin(request)
    #expect(
      sent.count < 2 * Limits.pacedSliceBytes,
      "nothing more is read for a client that takes nothing"
    )
    try harness.put("k12000", "late")
    try harness.put("k12000a", "new")
    try harness.apply(
      .deleteRange,
      Etcdserverpb_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd) = (Data("k115".utf8), Data("k119".utf8))
      })
    harness.halfASecond()
    takeRest(of: id)
    expectSent(expected)
    #expect(harness.reply(to: id) == nil)
  }

  @Test(arguments: [false, true]) func keysAloneAreMeasuredAsSuch(isOlder: Bool) throws {
    try harness.fill("k" + String(repeating: "x", count: 400), Self.keys)
    let latest = harness.store.status.revision
    try harness.fill("k" + String(repeating: "x", count: 400), Self.keys / 2)
    let request = Self.range { ($0.keysOnly, $0.revision) = (true, isOlder ? latest : 0) }
    let expected = try atOnce(request)
    takeRest(of: begin(request))
    expectSent(expected)
  }

  @Test func aPageOfAnOlderRevisionEndsWithItsLastRow() throws {
    takeRest(of: begin(Self.range { ($0.limit, $0.revision) = (1000, 40) }))
    #expect(hasEnded && harness.record.pieces.last?.pieces.count == 2, "rows, and the count")
  }

  @Test func otherRequestsDoNotSlowItDown() throws {
    let id = begin()
    let sent = harness.record.pieces.count
    for _ in 0..<2 {
      try harness.put("other")
      harness.store.inbox.send(.continueRead(id: id))
      harness.settle()
    }
    #expect(harness.record.pieces.count == sent + 2)
  }

  @Test func sortedAndShortRangesComeAsAWhole() throws {
    let sorted = Self.range { $0.sortOrder = .descend }
    for request in [sorted, Self.range { $0.limit = 400 }] {
      #expect(harness.reply(to: begin(request)) != nil && harness.record.pieces.isEmpty)
    }
  }

  @Test func aCompactionWaitsForTheRowsButNotForTheClient() throws {
    let expected = try atOnce(Self.all)
    _ = begin()
    try harness.apply(
      .deleteRange,
      Etcdserverpb_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd) = (Data("k".utf8), Data("l".utf8))
      })
    let compaction = try compact(at: harness.store.status.revision + 1)
    settle()
    expectSent(expected)
    #expect(harness.reply(to: compaction) != nil && harness.failure(compaction) == nil)
  }

  @Test func aCompactionOfOlderHistoryHurriesNobody() throws {
    let expected = try atOnce(Self.all)
    let id = begin()
    let compaction = try compact(at: harness.store.status.revision)
    settle()
    #expect(harness.reply(to: compaction) != nil && !hasEnded)
    takeRest(of: id)
    expectSent(expected)
  }

  @Test func aCompactionGoesOnWhenTheClientHasGone() throws {
    let id = begin()
    try harness.put("k10000")
    let compaction = try compact(at: harness.store.status.revision + 1)
    harness.store.inbox.send(.endRead(id: id))
    settle()
    #expect(harness.reply(to: compaction) != nil && !hasEnded)
  }

  @Test func aCompactionBeforeTheAnnouncementMakesTheReadStartAgain() throws {
    // So many that they are measured in several slices.
    try harness.fill("kk", 20_000)
    harness.now += 1_000_000_000
    let id = harness.read(.range(Self.all, takesPieces: true))
    for _ in 0..<4 { harness.step() }
    #expect(harness.record.pieces.isEmpty)
    try harness.put("k12999", "late")
    _ = try compact(at: harness.store.status.revision + 1)
    takeRest(of: id)
    expectSent(try atOnce(Self.all))
  }

  @Test func nothingStaysAnnouncedWhenASnapshotComes() throws {
    let expected = try atOnce(Self.all)
    _ = begin()
    let metadata = SnapshotMetadata(index: 1000, term: 2, confState: ConfState())
    harness.store.inbox.send(.install(Snapshot(metadata: metadata, data: []), path: ""))
    let later = harness.read(.range(Self.all, takesPieces: true))
    harness.now += 1_000_000_000
    // The store alone: its writer does not come to the file.
    while harness.step() {}
    expectSent(expected)
    #expect(harness.reply(to: later) != nil)
  }
}

extension StoreReply.Outcome {
  fileprivate var message: Bytes {
    get throws {
      switch self {
      case .message(let message): message
      case .failure(let error): throw error
      }
    }
  }
}
