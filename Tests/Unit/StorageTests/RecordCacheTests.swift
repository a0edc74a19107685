import ApusBase
import ApusTestSupport
import Testing

@testable import ApusStorage

@Suite struct RecordCacheTests {
  /// What the cache assumes of LMDB: whatever was committed, a view that has lived finds each record in the very
  /// place where a new one does.
  @Test(arguments: 1...4) func placesHoldThroughCommits(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let scratch = try ScratchDirectory()
    let backend = try Backend.create(directory: scratch.file("store"), options: testOptions)
    let old = try backend.makeReadView()
    var revisions: [Revision] = []
    for step in 1...150 as ClosedRange<UInt64> {
      var batch = WriteBatch()
      for sub in 0...Int64.random(in: 0..<8, using: &random) {
        let size = [20, 300, 300, 1500, 9000].randomElement(using: &random) ?? 0
        let revision = Revision(main: Int64(step), sub: sub)
        batch.putRecord(revision, isTombstone: size == 20, Bytes(repeating: 7, count: size))
        revisions.append(revision)
      }
      let earlier = try #require(revisions.randomElement(using: &random))
      switch Int.random(in: 0..<30, using: &random) {
      case 0, 1: batch.removeRecord(earlier)
      case 2: batch.putRecord(Revision(main: earlier.main, sub: 99), isTombstone: false, [1])
      case 3: try backend.defragment()
      default: break
      }
      try backend.commit(batch, consistentIndex: step, term: 1)
      if step % 3 == 0 { continue }
      try old.renew()
      let new = try backend.makeReadView()
      let moved = try revisions.filter {
        try old.record(at: $0)?.baseAddress != new.record(at: $0)?.baseAddress
      }
      try #require(moved.isEmpty, "seed \(seed), step \(step)")
    }
  }

  @Test func revisionsOfOneSlotAreToldApart() {
    Bytes(repeating: 1, count: 3).withUnsafeBytes { record in
      var cache = RecordCache()
      cache.insert((record, nil), at: Revision(main: 5))
      let found = [Revision(main: 5), Revision(main: 5 + 1 << 19), Revision(main: 5, sub: 1 << 19)]
        .map { cache.record(at: $0)?.stored.count }
      #expect(found == [3, nil, nil])
    }
  }
}
