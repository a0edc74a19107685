import ApusBase
import RaftActor

// What the next requests of a batch will touch is asked for together (`KeyIndex.prefetch`).

extension KVStore {
  /// Requests whose memory fits the processor's nearest cache.
  static let prefetchGroup = 16
  /// Fewer gain less than the second search costs.
  private static let prefetchMin = 4

  func prefetch(_ reads: ArraySlice<StoreRead>) {
    guard reads.count >= Self.prefetchMin, reads.contains(where: \.isBrief) else { return }
    var keys: [ShortKey] = []
    keys.reserveCapacity(reads.count)
    for read in reads {
      if case .key(let key) = read.kind { keys.append(key) }
    }
    if !keys.isEmpty { Self.prefetch(values: keys, &machine) }
  }

  func prefetch(_ entries: ArraySlice<Entry>) {
    guard entries.count >= Self.prefetchMin else { return }
    for position in entries.indices { entries[position].data.prefetch(0..<320) }
    var keys: [ShortKey] = []
    keys.reserveCapacity(entries.count)
    for entry in entries {
      entry.data.withUnsafeBytes {
        if let key = Self.firstKey(inEntry: $0) { keys.append(ShortKey(beginningOf: key)) }
      }
    }
    Self.prefetch(changes: keys, &machine)
  }

  // Through `inout`, for they would be handed a copy of the whole state.

  private static func prefetch(
    values keys: [ShortKey], _ machine: inout StateMachine<DiskRecords>
  ) {
    machine.kv.prefetchValues(of: keys)
  }

  private static func prefetch(
    changes keys: [ShortKey], _ machine: inout StateMachine<DiskRecords>
  ) {
    machine.kv.prefetchChanges(of: keys)
  }

  /// Of a put, or of a transaction's first comparison.
  private static func firstKey(inEntry data: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    typealias Kind = InternalRequestEnvelope.Kind
    if let put = content(Kind.put.rawValue, in: data) { return content(1, in: put) }
    return content(Kind.txn.rawValue, in: data).flatMap { content(1, in: $0) }.flatMap {
      content(3, in: $0)
    }
  }

  /// Fields ascend, as everybody writes them.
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
