import ApusBase
import Testing

@testable import StoreActor

struct IndexBuilderTests {
  private func changes(of index: KeyIndex) -> [(key: Bytes, marks: [Mark], olderBytes: Int)] {
    var all: [(key: Bytes, marks: [Mark], olderBytes: Int)] = []
    _ = index.scanEntries(KeyBounds(.from([])), visits: .max) { key, entry in
      let marks = (0..<index.markCount(of: entry)).map { index.mark($0, of: entry) }
      all.append((Bytes(key), marks, index.olderBytes(of: entry)))
    }
    return all
  }

  /// The keys share long prefixes, are prefixes of each other, and end in zeros.
  private func randomKey(_ generator: inout SeededGenerator) -> Bytes {
    let isHuge = generator.next() % 1000 == 0
    let prefix = Bytes(repeating: 1, count: isHuge ? 100_000 : Int(generator.next() % 4) * 5)
    return prefix + (0..<generator.next() % 8).map { _ in [0, 1, 255][Int(generator.next() % 3)] }
  }

  @Test(arguments: [1, 70, 3000, 100_000], [2_000, 1 << 30])
  func itBuildsWhatTheWritesHaveBuilt(changesPerRun: Int, bytesMax: Int) {
    var generator = SeededGenerator(seed: UInt64(changesPerRun))
    var builder = IndexBuilder(
      .init(changesPerRun: changesPerRun, keyBytesPerRun: bytesMax, repeatedBytes: bytesMax))
    var written = KeyIndex()
    var replaced: [(key: Bytes, revision: Revision, bytes: Int?)] = []
    for main in Int64(2)..<8_000 {
      let (key, revision) = (randomKey(&generator), Revision(main: main))
      let (location, old) = (written.find(key), written.state(of: key))
      replaced.append((key, revision, old.map { Int($0.revision.main) }))
      if old != nil, generator.next() % 4 == 0 {
        written.delete(key, at: location, revision: revision)
      } else {
        let state = KeyState(after: old, revision: revision, isLeased: main % 3 == 0)
        written.put(key, at: location, state, recordBytes: Int(main))
      }
      let entry = written.entry(at: written.find(key))
      key.withUnsafeBytes { builder.add($0, entry, isNew: old == nil) }
    }
    let built = builder.finish()
    let areEqual = changes(of: built).elementsEqual(changes(of: written)) { $0 == $1 }
    #expect(areEqual && built.supersededBytes == written.supersededBytes)
    for (key, revision, bytes) in replaced {
      #expect(built.state(of: key) == written.state(of: key))
      #expect(built.count(in: .from(key)) == written.count(in: .from(key)))
      #expect(built.bytesReplaced(of: key, at: revision) == bytes)
    }
  }

  @Test(arguments: [(1, 64), (9_599, 48)])
  func leavesKeepRoomUnlessKeysWereCreatedInOrder(stride: Int, keysPerLeaf: Int) {
    var builder = IndexBuilder()
    for number in 1...9_599 {
      let main = Int64(number)
      let entry = KeyEntry(
        latest: Mark(Revision(main: main)), recordBytes: 1, created: main, version: 1)
      withUnsafeBytes(of: (number * stride % 9_600).bigEndian) {
        builder.add($0, entry, isNew: true)
      }
    }
    let leaves = builder.finish().leaves.count
    #expect(leaves == 9_600 / keysPerLeaf)
  }
}
