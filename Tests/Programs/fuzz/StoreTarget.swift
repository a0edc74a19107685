import ApusBase
import ApusStorage
import StoreActor

/// The files of a store. Whatever is changed in them, a read returns what was written or an error.
struct StoreTarget: FuzzTarget {
  static let name = "store"

  private static let options = BackendOptions(mapBytes: 1 << 24, noSync: true)
  private static let tree = "store.lmdb"

  private struct Record: Hashable {
    let table: BackendBucket
    let key: Bytes
    let value: Bytes
  }

  /// A store with a branch page, overflow pages, free pages and a value file; and what it held at its
  /// last two commits, because a damaged meta page may take it back by one.
  private static let sample: (files: [String: Bytes], states: [Set<Record>]) = {
    do {
      let backend = try Backend.create(directory: folder, options: options)
      var batch = WriteBatch()
      for main in 2...40 as ClosedRange<Int64> {
        let value = Bytes(repeating: UInt8(main), count: main % 8 == 0 ? 600 : 100)
        let record = StoredKeyValue.encode(
          key: Bytes("key\(main)".utf8), createRevision: main, modRevision: main, version: 1,
          value: value)
        batch.putRecord(Revision(main: main), isTombstone: false, record)
      }
      batch.put(.cluster, Bytes("long".utf8), Bytes(repeating: 7, count: 3_000))
      try backend.commit(batch, consistentIndex: 1, term: 1)
      let earlier = try records(of: backend)
      try backend.commit(WriteBatch(), consistentIndex: 2, term: 1)
      var files: [String: Bytes] = [:]
      for name in try Directory.names(folder) where name == tree || name.hasPrefix("values-") {
        files[name] = try WholeFile.read("\(folder)/\(name)")
      }
      precondition(files.values.allSatisfy { $0.count <= Mutator.bytesMax }, "it is too large")
      return (files, [earlier, try records(of: backend)])
    } catch {
      preconditionFailure("\(error)")
    }
  }()

  static var corpus: [Bytes] { [sample.files[tree] ?? []] }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) {
    var mutator = Mutator(seed: random.next())
    // Most of a small file is unused, and an insertion destroys all of it. So most inputs are the good
    // file with a few changes where it has content.
    let kind = mutator.draw(0...7)
    for (name, good) in Self.sample.files {
      var bytes = good
      if name != Self.tree {
        if kind == 0 { bytes = mutator.mutate([good]) }
      } else if kind == 1 {
        bytes = input
      } else if kind > 1 {
        for _ in 0..<mutator.draw(1...3) { Self.change(&bytes, &mutator) }
      }
      try? WholeFile.write(bytes, to: "\(Self.folder)/\(name)")
    }
    Self.salvage()
    Self.use()
  }

  /// Changes a byte near one that is not zero, half of the time in the header of a page.
  private static func change(_ bytes: inout Bytes, _ mutator: inout Mutator) {
    var at = mutator.draw(0...bytes.count - 1)
    if mutator.draw(0...1) == 0 {
      at = at - at % 4_096 + mutator.draw(0...159)
    } else {
      at = max(0, (bytes[at...].firstIndex { $0 != 0 } ?? at) - mutator.draw(0...7))
    }
    bytes[at] ^= mutator.draw(0...3) == 0 ? UInt8(mutator.draw(1...255)) : 1 << mutator.draw(0...7)
  }

  private static func salvage() {
    try? ReadableRecords(directory: folder).scan(lost: { _ in }) { table, key, value in
      let record = Record(table: table, key: Bytes(key), value: Bytes(value))
      // The store's first commit, which a damaged page may still point to, had index 0.
      precondition(
        table == .meta || sample.states.contains { $0.contains(record) },
        "a record that was never written is salvaged")
    }
  }

  private static func use() {
    guard let backend = try? Backend.open(directory: folder, options: options) else { return }
    if let found = try? records(of: backend) {
      precondition(sample.states.contains(found), "a damaged store reads as other data")
    }
    var batch = WriteBatch()
    batch.removeRecord(Revision(main: 8))
    batch.putRecord(Revision(main: 41), isTombstone: true, [10, 1, 97])
    try? backend.commit(batch, consistentIndex: 3, term: 1)
  }

  private static func records(of backend: Backend) throws(BackendError) -> Set<Record> {
    let view = try backend.makeReadView()
    var records: Set<Record> = []
    for table in BackendBucket.allCases {
      try view.scan(table) { key, value in
        records.insert(Record(table: table, key: Bytes(key), value: Bytes(value)))
        return true
      }
    }
    return records
  }
}
