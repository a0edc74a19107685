import ApusBase

/// A snapshot record that etcd does not see: field 1001 of a hard state record.
///
/// etcd 3.7 starts at the last snapshot record, and needs a database that reaches it
/// (`recoverSnapshot` in server/etcdserver/bootstrap.go). Its database is rewritten much less often
/// than the store is committed, so these records spare Apus a restart from that far back.
enum WALPrivateSnapshot {
  private static let field = 1001

  static func encode(_ state: HardState, _ snapshot: SnapshotMetadata) -> Bytes {
    var writer = ProtobufWriter()
    state.encode(into: &writer)
    writer.field(field, always: WALSnapshotRecord(snapshot).encoded())
    return writer.bytes
  }

  /// Returns nil for an ordinary hard state.
  static func snapshot(in record: UnsafeRawBufferPointer) -> SnapshotMetadata? {
    var reader = WireReader(record, "HardState")
    while let found = try? reader.next() {
      if found.number == field { return try? WALSnapshotRecord(decoding: found.buffer()).metadata }
    }
    return nil
  }
}

extension WriteAheadLog {
  /// Buffers the record of a point up to which the store holds the entries of this WAL.
  func append(trimPoint: SnapshotMetadata) {
    guard etcdIndex != nil else { return append(snapshot: trimPoint) }
    buffer.append(.state, WALPrivateSnapshot.encode(hardState, trimPoint))
    lastPrivateSnapshot = trimPoint
  }

  /// Buffers the record of the point at which etcd's database now ends.
  func append(etcdSnapshot snapshot: SnapshotMetadata) {
    // etcd takes the last record for the newest, and the leader may have sent a snapshot meanwhile.
    guard snapshot.index > lastSnapshotIndex else { return }
    append(snapshot: snapshot)
    // Recovery looks no further back than the newest segment that has any snapshot record.
    if let newer = lastPrivateSnapshot, newer.index > snapshot.index { append(trimPoint: newer) }
  }
}
