import ApusBase
import Testing

@testable import StoreActor

/// Few different bytes, zero among them: heads are equal, filled up, and shorter than the shared prefix.
@Test(arguments: 0..<40 as Range<UInt64>)
func packedKeysAreFoundLikeThoseOfASortedArray(seed: UInt64) {
  var random = SeededGenerator(seed: seed)
  func draw(_ bound: Int) -> Int { Int.random(in: 0..<bound, using: &random) }
  var (packed, sorted) = (PackedKeys(), [Bytes]())
  for _ in 0..<400 {
    let stem = Bytes("registry".utf8.prefix(draw(20) == 0 ? draw(8) : 8))
    let key = stem + (0..<draw(8)).map { _ in [0, 1, 255][draw(3)] }
    let (slot, found) = key.withUnsafeBytes { packed.search($0) }
    #expect(slot == sorted.count { $0.lexicographicallyPrecedes(key) })
    #expect(found == sorted.contains(key))
    if found {
      packed.remove(at: slot)
      sorted.remove(at: slot)
    } else {
      key.withUnsafeBytes { packed.insert($0, at: slot) }
      sorted.insert(key, at: slot)
    }
    guard draw(20) == 0 else { continue }
    let cut = draw(sorted.count + 1)
    let right = packed.split(at: cut, reserving: 0)
    switch draw(3) {
    case 0: packed.append(right)
    case 1: (packed, sorted) = (right, Array(sorted[cut...]))
    default: sorted.removeSubrange(cut...)
    }
    #expect((0..<packed.count).map { packed[$0] } == sorted)
  }
}
