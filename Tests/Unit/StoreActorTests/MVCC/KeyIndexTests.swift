import ApusBase
import Testing

@testable import StoreActor

extension KeyIndex {
  /// Order, links, separators and counts of the whole tree. Returns what is wrong.
  func faults() -> [String] {
    var faults: [String] = []
    var leafOrder: [Int] = []
    func visit(_ node: Int, _ level: Int, _ low: Bytes?, _ high: Bytes?) -> Int {
      if level == 0 {
        leafOrder.append(node)
        let keys = (0..<leaves[node].keys.count).map { leaves[node].keys[$0] }
        if keys.count != leaves[node].entries.count { faults.append("leaf \(node): sizes") }
        for (left, right) in zip(keys, keys.dropFirst()) where !left.precedes(right) {
          faults.append("leaf \(node): order")
        }
        if let low, let first = keys.first, first.precedes(low) { faults.append("below bound") }
        if let high, let last = keys.last, !last.precedes(high) { faults.append("above bound") }
        let live = leaves[node].entries.filter(\.isLive).count
        if live != leaves[node].live { faults.append("leaf \(node): live") }
        if leaves[node].entries.contains(where: {
          ($0.isLive ? $0.created : $0.latest.main) > leaves[node].lastChange
        }) {
          faults.append("leaf \(node): last change")
        }
        return live
      }
      let branch = branches[node]
      if branch.separators.count + 1 != branch.children.count { faults.append("separators") }
      var sum = 0
      for slot in branch.children.indices {
        let from = slot == 0 ? low : branch.separators[slot - 1]
        let to = slot < branch.separators.count ? branch.separators[slot] : high
        let live = visit(Int(branch.children[slot]), level - 1, from, to)
        if live != branch.live[slot] { faults.append("branch \(node): live \(slot)") }
        if lastChange(of: branch.children[slot], level: level - 1) > branch.lastChange {
          faults.append("branch \(node): last change")
        }
        sum += live
      }
      return sum
    }
    if visit(Int(root), height, nil, nil) != liveCount { faults.append("live count") }
    for (index, leaf) in leafOrder.enumerated() {
      let next = index + 1 < leafOrder.count ? leafOrder[index + 1] : -1
      if Int(leaves[leaf].next) != next { faults.append("next of \(leaf)") }
      if next >= 0, Int(leaves[next].previous) != leaf { faults.append("previous of \(next)") }
    }
    let known = leafOrder.reduce(0) { $0 + leaves[$1].entries.count }
    if known != knownCount { faults.append("known count") }
    if leafOrder.count + freeLeaves.count != leaves.count { faults.append("lost leaves") }
    return faults
  }
}

extension KeyIndex {
  fileprivate mutating func put(_ key: Bytes, at revision: Revision) {
    let state = KeyState(after: state(of: key), revision: revision, isLeased: false)
    put(key, at: find(key), state, recordBytes: 0)
  }
}

struct KeyIndexTests {
  private func key(_ number: Int) -> Bytes { Bytes("key/\(number)".utf8) }

  @Test func anEntryTakes48Bytes() { #expect(MemoryLayout<KeyEntry>.stride == 48) }

  /// Else the wrong memory is asked for, which only a benchmark would show.
  @Test(arguments: [0, 30, 9000]) func prefetchComesToTheEntriesOfItsKeys(count: Int) {
    var index = KeyIndex()
    let keys = (0..<count).map { Bytes("key/\(10_000 + $0)".utf8) }
    for (number, key) in keys.enumerated() {
      index.put(key, at: Revision(main: Int64(number + 2)))
    }
    let numbers = Array(stride(from: 0, to: count, by: 7))
    let asked = numbers.map { keys[$0] } + [[0xff, 0xff, 0xff, 0xff], []]
    let places = index.prefetch(asked.map { $0.withUnsafeBytes { ShortKey(beginningOf: $0) } })
    let entries = index.entries(at: places)
    #expect(entries.prefix(numbers.count).map { Int($0.latest.main) - 2 } == numbers)
  }

  @Test func noHintChangesWhatASearchFinds() {
    var index = KeyIndex()
    for number in 0..<200 { index.put(key(2 * number), at: Revision(main: Int64(number + 2))) }
    for key in (0..<400).map(key) + [[], [0xff]] {
      let right = index.find(key)
      for node in 0...index.leaves.count {
        for slot in [0, right.slot, right.slot + 1, 1000] {
          let found = index.find(key.indices, of: key, near: .init(node: node, slot: slot))
          #expect(found.leaf == right.leaf && found.slot == right.slot)
          #expect(found.isKnown == right.isKnown)
        }
      }
    }
  }

  @Test(arguments: [UInt64(1), 2])
  func growsAndShrinksLikeAnyMap(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var index = KeyIndex()
    var main: Int64 = 1
    let order = Array(0..<9000).shuffled(using: &random)
    for number in order {
      main += 1
      let key = key(number)
      index.put(key, at: Revision(main: main))
    }
    #expect(index.faults() == [])
    #expect(index.height == 2)
    #expect(index.count(in: .from([])) == 9000)
    let sorted = order.map(key).sorted { $0.precedes($1) }
    for _ in 0..<50 {
      let a = Int.random(in: 0..<9000, using: &random)
      let b = Int.random(in: 0..<9000, using: &random)
      let span = KeyRange.span(start: sorted[a], end: sorted[b])
      #expect(index.count(in: span) == max(0, b - a))
    }
    for number in order.shuffled(using: &random) where number % 100 != 0 {
      main += 1
      index.delete(key(number), at: index.find(key(number)), revision: Revision(main: main))
    }
    #expect(index.liveCount == 90 && index.knownCount == 9000)
    #expect(index.faults() == [])
    #expect(index.count(KeyBounds(.from([])), at: 9001, leavesMax: .max).count == 9000)
    var cursor = CompactionCursor(revision: main)
    var dropped = 0
    while !cursor.isDone {
      index.compact(&cursor, keys: 100) { _ in dropped += 1 }
    }
    // The tombstone at the compacted revision itself stays.
    #expect(index.knownCount == 91)
    #expect(dropped == 8910 + 8909)
    #expect(index.faults() == [])
    #expect(index.height < 2)
    cursor = CompactionCursor(revision: main + 1)
    while !cursor.isDone { index.compact(&cursor, keys: 1) { _ in } }
    #expect(index.knownCount == 90 && index.faults() == [])
  }

  /// Revision 2 puts 20,000 keys, each later one deletes a run of them.
  @Test(arguments: [UInt64(1), 2, 3])
  func scansPassOverDeletedKeysUnlessTheyWereVisible(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var index = KeyIndex()
    let keys = (0...20_000).map { key(100_000 + $0) }
    for (sub, number) in (0..<20_000).shuffled(using: &random).enumerated() {
      index.put(keys[number], at: Revision(main: 2, sub: Int64(sub)))
    }
    var visible: [Int64: [Int]] = [2: Array(0..<20_000)]
    func scan(_ range: Range<Int>, at main: Int64, visits: Int = .max) -> [Bytes]? {
      var found: [Bytes] = []
      let bounds = KeyBounds(.span(start: keys[range.lowerBound], end: keys[range.upperBound]))
      let end = index.scan(bounds, at: main, visitsMax: visits) {
        found.append(Bytes($0.key))
        return true
      }
      return end == .done ? found : nil
    }
    for (main, run) in zip(Int64(3)..., [0..<7000, 14_000..<20_000, 7003..<13_999, 0..<20_000]) {
      let before = visible[main - 1] ?? []
      for number in before where run.contains(number) {
        let revision = Revision(main: main, sub: Int64(number))
        index.delete(keys[number], at: index.find(keys[number]), revision: revision)
      }
      let live = before.filter { !run.contains($0) }
      visible[main] = live
      // Up to two leaves at each edge of a run.
      #expect(scan(0..<20_000, at: main, visits: live.count + 512) == live.map { keys[$0] })
      for at in 2...main {
        let from = Int.random(in: 0..<20_000, using: &random)
        let range = from..<Int.random(in: from...20_000, using: &random)
        #expect(scan(range, at: at) == visible[at]?.filter(range.contains).map { keys[$0] })
      }
    }
  }

  @Test func emptiesCompletelyAndGrowsAgain() {
    var index = KeyIndex()
    for round in 0..<2 {
      let base = Int64(round) * 10_000 + 2
      for number in 0..<5000 {
        let revision = Revision(main: base, sub: Int64(number))
        index.put(key(number), at: revision)
      }
      for number in 0..<5000 {
        let revision = Revision(main: base + 1, sub: Int64(number))
        index.delete(key(number), at: index.find(key(number)), revision: revision)
      }
      var cursor = CompactionCursor(revision: base + 2)
      while !cursor.isDone { index.compact(&cursor, keys: 64) { _ in } }
      #expect(index.knownCount == 0 && index.liveCount == 0 && index.height == 0)
      #expect(index.faults() == [])
    }
  }

  @Test func ascendingKeysFillTheirNodes() {
    var index = KeyIndex()
    for number in 0..<10_000 {
      let key = Bytes("key/\(number + 100_000_000)".utf8)
      index.put(key, at: Revision(main: Int64(number) + 2))
    }
    #expect(index.leaves.count <= 10_000 / KeyIndex.leafKeysMax + 2)
    #expect(index.faults() == [])
  }

  @Test func longKeysSplitEarly() {
    var index = KeyIndex()
    for number in 0..<40 {
      let key = Bytes(repeating: UInt8(number), count: 20_000)
      index.put(key, at: Revision(main: Int64(number) + 2))
    }
    #expect(index.leaves.count > 5)
    #expect(index.faults() == [])
  }

  @Test func keepsManyChangesOfOneKey() {
    var index = KeyIndex()
    let key = key(1)
    for main in Int64(2)...100 {
      let location = index.find(key)
      if main % 10 == 0 {
        index.delete(key, at: location, revision: Revision(main: main))
      } else {
        index.put(key, at: Revision(main: main))
      }
    }
    for main in Int64(1)...100 {
      let expected = main < 2 || main % 10 == 0 ? nil : Revision(main: main)
      #expect(index.revision(of: key, at: main) == expected)
    }
    #expect(index.state(of: key) == nil)
    var dropped: [DroppedRecord] = []
    var cursor = CompactionCursor(revision: 95)
    index.compact(&cursor, keys: 1) { dropped.append($0) }
    #expect(dropped.map(\.revision.main) == Array(2...94))
    #expect(index.revision(of: key, at: 95)?.main == 95)
    #expect(index.freeHistories.isEmpty)
    cursor = CompactionCursor(revision: 99)
    index.compact(&cursor, keys: 1) { _ in }
    #expect(index.freeHistories.count == 1)
    #expect(index.revision(of: key, at: 99)?.main == 99)
  }

  @Test func entryIsSmall() {
    #expect(MemoryLayout<KeyEntry>.stride == 48)
    #expect(MemoryLayout<Mark>.size == 12)
  }
}
