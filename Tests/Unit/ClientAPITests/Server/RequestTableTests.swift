import ApusBase
import Testing

@testable import ApusClientAPI

struct RequestTableTests {
  /// Ids count up, most leave soon, and some stay while their place is taken several times.
  @Test(arguments: [UInt64(1), 2]) func holdsWhatADictionaryHolds(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var (table, model) = (RequestTable<Int>(), [UInt64: Int]())
    let first: UInt64 = 0xabcd << 48
    for step in 0..<20_000 {
      let newest = first + UInt64(step)
      table.insert(step, at: newest)
      model[newest] = step
      let reach: UInt64 = step % 3 == 0 ? 9000 : 20
      let id = newest - UInt64.random(in: 0...reach, using: &random)
      #expect(table[id] == model[id])
      if step % 7 == 0 {
        table.insert(-step, at: id)
        model[id] = -step
      } else {
        #expect(table.remove(id) == model.removeValue(forKey: id))
      }
      #expect(table.count == model.count)
    }
    let even = table.filter { $0 % 2 == 0 }
    #expect(even.map(\.id) == model.filter { $0.value % 2 == 0 }.keys.sorted())
    #expect(even.count > 2048 && even.allSatisfy { model[$0.id] == $0.value })
  }

  @Test func emptyOneHasNothing() {
    var table = RequestTable<Int>()
    #expect(table[0] == nil && table.filter { _ in true }.isEmpty)
    #expect(table.remove(7) == nil)
  }
}
