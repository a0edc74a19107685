import ApusActors
import ApusBase
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// The short way of the most frequent range leads where the general one does.
struct KeyReadTests {
  private func decode(_ request: Etcdserverpb_RangeRequest) throws -> KeyRead? {
    let bytes: Bytes = try request.serializedBytes()
    return bytes.withUnsafeBytes { KeyRead(decoding: $0) }
  }

  private func short(_ key: String) -> ShortKey {
    Bytes(key.utf8).withUnsafeBytes { ShortKey(beginningOf: $0) }
  }

  @Test(arguments: [1, 64, 65, ShortKey.bytesMax], [false, true])
  func shortKeysAreTakenWhole(count: Int, isSerializable: Bool) throws {
    let key = (0..<count).map { UInt8($0) }
    let read = try #require(
      try decode(
        .with {
          $0.key = Data(key)
          $0.serializable = isSerializable
        }))
    #expect(read.key.withBytes { Bytes($0) } == key && read.isSerializable == isSerializable)
  }

  @Test func otherRangesAreLeftToTheGeneralWay() throws {
    let changes: [(inout Etcdserverpb_RangeRequest) -> Void] = [
      { $0.key = Data() }, { $0.key = Data(count: ShortKey.bytesMax + 1) },
      { $0.rangeEnd = Data([0]) }, { $0.revision = 2 }, { $0.keysOnly = true },
      { $0.countOnly = true }, { $0.minModRevision = 9 },
    ]
    for change in changes {
      var request = Etcdserverpb_RangeRequest.with { $0.key = Data("k".utf8) }
      change(&request)
      #expect(try decode(request) == nil, "\(request)")
    }
    #expect(([10, 5, 1] as Bytes).withUnsafeBytes { KeyRead(decoding: $0) } == nil)
  }

  /// From the buffer and from the file, in a batch that is long enough to be asked for ahead.
  @Test(arguments: [false, true]) func answersAreThoseOfARange(isCommitted: Bool) throws {
    let harness = try StoreHarness()
    try harness.fill("k", 300)
    let sizes = [0, 1, 900, 3000, 70_000]
    for size in sizes { try harness.put("v\(size)", String(repeating: "v", count: size)) }
    try harness.apply(.deleteRange, Etcdserverpb_DeleteRangeRequest.with("k10007"))
    harness.settle()
    if isCommitted { harness.halfASecond() }
    harness.forget()
    let keys = sizes.map { "v\($0)" } + ["a", "z"] + (10_000..<10_040).map { "k\($0)" }
    let reads = keys.map { StoreRead(id: harness.nextID(), kind: .key(short($0))) }
    let ranges = keys.map {
      StoreRead(id: harness.nextID(), kind: .range(RangeOperation(key: Bytes($0.utf8)[...])))
    }
    harness.store.inbox.send(.read(reads + ranges, atLeast: 0))
    harness.settle()
    var found = 0
    for (read, range) in zip(reads, ranges) {
      let answer = try #require(try harness.message(Etcdserverpb_RangeResponse.self, read.id))
      #expect(answer == (try harness.message(Etcdserverpb_RangeResponse.self, range.id)))
      found += answer.kvs.count
    }
    #expect(found == keys.count - 3)
  }
}
