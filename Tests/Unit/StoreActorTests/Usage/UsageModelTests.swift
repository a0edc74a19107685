import ApusBase
import ApusStorage
import ApusUsage
import EtcdAPI
import Testing

@testable import StoreActor

/// Holds the index's sizes and the quotas' counters against a recount of the stored records.
@Suite struct UsageModelTests {
  private static let prefixes = ["", "/a", "/a/", "/a/a/", "/a/b/1", "/b/", "/c/b/"]

  private struct World {
    var random: SeededGenerator
    var kv = Machine.fresh
    let quotas = SharedQuotas()

    mutating func number(_ end: Int) -> Int { Int.random(in: 0..<end, using: &random) }

    /// A few keys get long histories, and the others make the tree split and merge.
    mutating func key() -> String {
      let names = ["a", "b", "c"]
      return "/\(names[number(3)])/\(names[number(2)])/\(number(number(2) == 0 ? 2 : 60))"
    }

    mutating func put(_ key: String) -> Etcdserverpb_RequestOp {
      .put(key, String(repeating: "v", count: number(300)), lease: number(8) == 0 ? 1 << 60 : 0)
    }

    mutating func step() throws {
      var effects = ApplyEffects()
      var operations: [Etcdserverpb_RequestOp] = []
      let (key, definition) = (key(), "__apus/quota/" + prefixes[number(prefixes.count)])
      switch number(100) {
      case 0..<70: operations = [put(key)]
      case 70..<78: operations = [.delete(key)]
      case 78..<80: operations = [.delete(key, to: key + "~")]
      // Validation lets a transaction change a key twice if its deletion has no upper bound.
      case 80..<83: operations = [put(key), .delete(key), .txn(.when(then: [put(key)]))]
      case 83..<88: operations = [put(key), .put(definition, #"{"keys":5}"#)]
      case 88..<89: operations = [.delete(definition)]
      case 89..<91:
        var leased: [Bytes] = []
        kv.forEachLeasedKey { leased.append($1) }
        kv.revokeKeys(leased, effects: &effects)
      case 91..<93: try? kv.compact(at: max(1, kv.currentRevision - Int64(number(80))))
      case 93..<99: _ = kv.compactionStep(keys: 40, marks: 5, drops: 5)
      default:
        // A snapshot from the leader is loaded in the same way.
        kv = try kv.restarted()
        quotas.load(from: kv, now: .zero)
      }
      _ = try kv.txn(.when(then: operations), leaseExists: { _ in true }, effects: &effects)
      if quotas.areAffected(by: effects.changes) {
        quotas.apply(effects.changes, index: kv.index, now: .zero)
      }
    }

    func recount() -> [Bytes: (figures: UsageFigures, valueBytes: Int?)] {
      var keys: [Bytes: (figures: UsageFigures, valueBytes: Int?)] = [:]
      kv.store.forEachRecord(from: Revision(main: 0), through: Revision(main: .max)) {
        _, isTombstone, record in
        let fields = StoredKeyValue(trusted: record)
        var figures = keys[Bytes(record[fields.key])]?.figures ?? UsageFigures()
        figures.historyBytes += figures.liveBytes + (isTombstone ? record.count : 0)
        (figures.keys, figures.liveBytes) = isTombstone ? (0, 0) : (1, record.count)
        keys[Bytes(record[fields.key])] = (figures, isTombstone ? nil : fields.value.count)
        return true
      }
      return keys
    }
  }

  private func report(
    _ kv: Machine, _ prefix: String, limit: Int = 1000, readable: [KeyRange] = [.from([])]
  ) -> UsageReport {
    var scan = SpaceScan(prefix: Bytes(prefix.utf8), limit: limit, readable: KeyIntervals(readable))
    while true { if let report = scan.advance(in: kv, visits: 1) { return report } }
  }

  @Test(arguments: 1...6 as ClosedRange<UInt64>)
  func countersEqualARecount(seed: UInt64) throws {
    var world = World(random: SeededGenerator(seed: seed))
    for _ in 0..<12 {
      for _ in 0..<80 { try world.step() }
      while !world.kv.compactionStep(keys: 1000, marks: 1000) {}
      let keys = world.recount()
      func sum(where isCounted: (Bytes) -> Bool) -> UsageFigures {
        keys.reduce(into: UsageFigures()) { if isCounted($1.key) { $0 += $1.value.figures } }
      }
      #expect(keys.allSatisfy { world.kv.valueBytes(of: $0.key) == $0.value.valueBytes })
      for prefix in Self.prefixes {
        let report = report(world.kv, prefix)
        #expect(report.total == sum { $0.starts(with: prefix.utf8) })
        for row in report.rows {
          let expected = row.isPrefix ? sum { $0.starts(with: row.name) } : keys[row.name]?.figures
          #expect(row.figures == expected)
        }
        #expect(self.report(world.kv, prefix, limit: 2).rows == Array(report.rows.prefix(2)))
      }
      let quotas = world.quotas.rows(leases: LeaseOwners(), AuthState(), now: .zero)
      #expect(quotas.count == sum { $0.definesQuota }.keys)
      for quota in quotas {
        let expected = sum { $0.starts(with: quota.name) && !$0.definesQuota }
        #expect(quota.figures.keys == expected.keys)
        #expect(quota.figures.liveBytes == expected.liveBytes)
      }
    }
  }

  @Test func onlyReadableKeysAreCounted() throws {
    var kv = Machine.fresh
    for key in ["/a/1", "/a/2", "/a/3", "/b/1", "/c"] { try kv.put(key) }
    let readable = ["/a/1", "/a/3", "/c"].map { KeyRange.single(Bytes($0.utf8)) }
    let rows = report(kv, "", readable: readable).rows
    #expect(rows.map(\.name) == [Bytes("/a/".utf8), Bytes("/c".utf8)])
    #expect(rows.map(\.figures.keys) == [2, 1])
  }

  @Test func sizesFitIntoTheIndexPadding() {
    #expect(MemoryLayout<KeyEntry>.stride == 48)
    #expect(MemoryLayout<OlderMark>.stride == MemoryLayout<Mark>.stride)
  }
}
