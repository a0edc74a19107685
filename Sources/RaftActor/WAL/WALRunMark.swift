import ApusBase

/// A random number that names one run of a member, from its start to its exit.
public typealias RunID = UInt64

/// A hard state record with the additional field 1000, which names the run that wrote it. A store
/// records the same number, which proves that it was written together with this WAL.
///
/// etcd skips unknown fields of a hard state. The metadata record cannot carry the number, because
/// etcd requires its bytes to be equal in all segments (`ErrMetadataConflict` in `WAL.ReadAll`).
enum WALRunMark {
  private static let field = 1000

  static func encode(_ state: HardState, run: RunID) -> Bytes {
    var writer = ProtobufWriter()
    state.encode(into: &writer)
    writer.field(field, always: run)
    return writer.bytes
  }

  /// Returns nil for an ordinary hard state.
  static func run(in record: UnsafeRawBufferPointer) -> RunID? {
    var reader = WireReader(record, "HardState")
    while let found = try? reader.next() {
      if found.number == field { return try? found.uint64() }
    }
    return nil
  }
}

extension WriteAheadLog {
  /// Queues the mark of a run. Every later segment repeats it, so it outlives the older segments.
  public func append(run: RunID) {
    self.run = run
    buffer.append(.state, WALRunMark.encode(hardState, run: run))
  }
}
