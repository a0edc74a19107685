import ApusBase
import RaftActor

/// Prefetches the memory that the next requests of a batch will access into the CPU cache
/// (`KeyIndex.prefetch`).
///
/// The functions take the state machine as `inout`, because the compiler would otherwise copy it.
enum Prefetch {
  /// The data of this many requests fits in the L1 cache.
  static let groupSize = 16
  /// With fewer requests, prefetching saves less than its extra index search costs.
  private static let groupSizeMin = 4

  static func reads(_ reads: ArraySlice<StoreRead>, _ machine: inout StateMachine<DiskRecords>) {
    guard reads.count >= groupSizeMin, reads.contains(where: \.isBrief) else { return }
    var keys: [ShortKey] = []
    keys.reserveCapacity(reads.count)
    for position in reads.indices {
      if case .key(let key) = reads[position].kind { keys.append(key) }
    }
    if !keys.isEmpty { machine.kv.prefetchValues(of: keys) }
  }

  /// - Returns: a hint for the first key of each entry, or no hints at all.
  static func entries(_ entries: ArraySlice<Entry>, _ machine: inout StateMachine<DiskRecords>)
    -> [KeyIndex.Hint]
  {
    guard entries.count >= groupSizeMin else { return [] }
    for position in entries.indices { entries[position].data.prefetch(0..<320) }
    var (keys, hasKey) = ([ShortKey](), false)
    keys.reserveCapacity(entries.count)
    for entry in entries {
      entry.data.withUnsafeBytes {
        let key = firstKey(inEntry: $0)
        hasKey = hasKey || key != nil
        keys.append(ShortKey(beginningOf: key ?? .init(start: nil, count: 0)))
      }
    }
    return hasKey ? machine.kv.prefetchChanges(of: keys) : []
  }

  /// Returns the key of a put, or of a transaction's first comparison.
  private static func firstKey(inEntry data: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    typealias Kind = InternalRequestEnvelope.Kind
    if let put = content(Kind.put.rawValue, in: data) { return content(1, in: put) }
    return content(Kind.txn.rawValue, in: data).flatMap { content(1, in: $0) }.flatMap {
      content(3, in: $0)
    }
  }

  /// Returns the content of a field. Assumes ascending field numbers, as all encoders write them.
  private static func content(
    _ number: Int, in message: UnsafeRawBufferPointer
  ) -> UnsafeRawBufferPointer? {
    var reader = ProtobufReader(message)
    while let field = try? reader.next(), field.number <= number {
      if field.number == number { return try? field.buffer() }
    }
    return nil
  }
}
