import ApusBase
import ApusScheduling
import EtcdAPI
import SwiftProtobuf

/// A `HashKV` request.
final class LongHash: LongRead {
  private var cursor: HashCursor
  /// The compaction hashes that may serve as the result. Nil if the hash must be computed afresh.
  private let known: CompactionHashes?
  private let startedAt = Instant.now
  /// Nil while the hash has needed no second slice.
  private var job: LongJob?

  init(id: UInt64, cursor: HashCursor, known: CompactionHashes?) {
    self.cursor = cursor
    self.known = known
    super.init(id: id)
  }

  /// A compaction is hashing the same revision.
  var awaitsCompactionHash: Bool { known?.revisionUnderWay == cursor.revision }

  override func takeLoad() -> ReaderJob? { cursor.takeLoad(records: Limits.sliceVisits) }

  override func step(in store: StoreState) throws -> LongRead? {
    var result = known?.hash(at: cursor.revision)
    if result == nil {
      _ = try store.machine.kv.advance(&cursor, records: Limits.sliceVisits)
      result = cursor.result
      if result != nil { store.host.measured(.hashedRevision(took: Instant.now - startedAt)) }
    }
    guard let result else {
      if job == nil { job = .hashingHistory(of: store.backend) }
      job?.advance(to: cursor.visited)
      return self
    }
    store.answer(id, try Self.response(result, from: store))
    return nil
  }

  static func response(_ hash: KeyValueHash, from store: StoreState) throws -> Bytes {
    try Etcdserverpb_HashKVResponse.with {
      $0.header = store.machine.header()
      $0.hash = hash.hash
      $0.compactRevision = hash.compactRevision
      $0.hashRevision = hash.revision
    }.serializedBytes()
  }
}
