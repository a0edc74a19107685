import ApusBase
import Testing

@testable import StoreActor

@Test func recordCountsAgreeWithAPlainList() {
  var generator = SeededGenerator(seed: 1)
  var counts = RecordCounts()
  var records: [Int64] = []
  var oldest: Int64 = 0
  for revision in Int64(2)...400 {
    for _ in 0..<Int.random(in: 0...2, using: &generator) {
      counts.add(at: revision)
      records.append(revision)
    }
    if revision % 50 == 0 {
      oldest = revision - 20
      counts.forget(before: oldest)
    }
    let first = Int64.random(in: oldest...revision, using: &generator)
    let range = first..<Int64.random(in: first...revision + 1, using: &generator)
    #expect(counts.count(in: range) == records.count { range.contains($0) })
  }
}
