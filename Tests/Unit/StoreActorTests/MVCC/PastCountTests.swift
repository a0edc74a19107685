import ApusBase
import Testing

@testable import StoreActor

/// Counts at an older revision, as each page of a list after the first needs one.
struct PastCountTests {
  private var index = KeyIndex()
  private var revision: Int64 = 1

  init() { for number in stride(from: 0, to: 12_000, by: 2) { toggle(number) } }

  private func key(_ number: Int) -> Bytes { UInt64(number).bigEndianBytes }

  private mutating func toggle(_ number: Int) {
    revision += 1
    let (key, at) = (key(number), Revision(main: revision))
    let location = index.find(key)
    guard index.state(at: location) == nil else {
      return index.delete(key, at: location, revision: at)
    }
    index.put(
      key, at: location, KeyState(after: nil, revision: at, isLeased: false), recordBytes: 9)
  }

  @Test mutating func onlyChangedLeavesAreVisited() {
    let listed = revision
    toggle(5000)
    let counted = index.count(
      KeyBounds(.span(start: key(100), end: key(11_000))), at: listed, leavesMax: 3)
    #expect(counted.count == 5450 && counted.end == .done)
  }

  @Test(arguments: 0..<3 as Range<UInt64>) mutating func theyEqualAScan(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    for _ in 0..<20 {
      let (listed, first) = (revision, Int.random(in: 0..<12_000, using: &random))
      for number in stride(from: first, to: first + 400, by: 2) { toggle(number) }
      var compaction = CompactionCursor(revision: listed)
      index.compact(&compaction, keys: .max, drops: 1 << 20) { _ in }
      var bounds = KeyBounds(
        .span(start: key(.random(in: 0...first, using: &random)), end: key(first + 300)))
      var missing = 0
      _ = index.scan(bounds, at: listed, visitsMax: .max) { _ in
        missing += 1
        return true
      }
      while true {
        let counted = index.count(bounds, at: listed, leavesMax: 2)
        missing -= counted.count
        guard case .paused(let next) = counted.end else { break }
        bounds.start = next
      }
      #expect(missing == 0)
    }
    #expect(index.faults() == [])
  }
}
