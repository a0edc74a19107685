import ApusBase
import Testing

@testable import StoreActor

@Suite struct SortedKeysTests {
  private func key(_ number: UInt64) -> Bytes { number.bigEndianBytes }

  @Test func behavesLikeASortedSet() {
    var random = SeededGenerator(seed: 1)
    var (keys, model) = (SortedKeys(), Set<UInt64>())
    // The set grows to several chunks, and then shrinks until chunks become empty.
    for step in 0..<12_000 {
      let number = step < 9_000 ? random.next() % 3_000 : UInt64(step - 9_000)
      if step < 9_000, random.next() % 3 > 0 {
        keys.insert(key(number))
        model.insert(number)
      } else {
        keys.remove(key(number))
        model.remove(number)
      }
      guard step % 500 == 499 else { continue }
      #expect(keys.all == model.sorted().map(key))
      #expect(keys.first(from: key(number)) == model.filter { $0 >= number }.min().map(key))
    }
    #expect(keys.first == nil)
  }

  @Test func aKeyBetweenOrBeyondPermissionsIsFound() {
    let allowed = KeyIntervals([
      .span(start: key(10), end: key(1_000)), .span(start: key(2_000), end: key(3_000)),
    ])
    var keys = SortedKeys()
    for number: UInt64 in [10..<1_000, 2_000..<3_000].joined() { keys.insert(key(number)) }
    #expect(allowed.firstUncovered(of: keys) == nil)
    for number: UInt64 in [3_000, 1_999, 1_000, 9] {
      keys.insert(key(number))
      #expect(allowed.firstUncovered(of: keys) == key(number))
    }
  }
}
