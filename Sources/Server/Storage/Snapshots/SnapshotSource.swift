public import ApusBase
import Synchronization

/// What a snapshot file is made of: a view of the store, on its way to the thread that will read it.
///
/// LMDB's read transactions may change threads between uses (they are opened without thread-local
/// slots).
public final class SnapshotSource: Sendable {
  let overrides: SnapshotOverrides
  /// The Raft index of the snapshot's last entry.
  public let index: LogIndex
  /// The ``Backend/generation`` of its file.
  public let generation: UInt64
  /// The ``Backend/sizeInUseBytes`` at that time.
  let storeBytes: Int
  private let slot: Mutex<ReadView?>

  init(
    _ view: sending ReadView, _ overrides: SnapshotOverrides, index: LogIndex, of backend: Backend
  ) {
    self.index = index
    (generation, storeBytes) = (backend.generation, backend.sizeInUseBytes)
    slot = Mutex(view)
    self.overrides = overrides
  }

  /// The file's bytes. This takes the view, so it can be called only once.
  public func makeChunks() -> sending SnapshotChunks {
    SnapshotChunks(view: takeView(), overrides: overrides)
  }

  /// Reads from the view without taking it.
  func inspect(_ body: (ReadView) throws -> Bool) throws -> Bool {
    try slot.withLock { slot in
      guard let view = slot else { preconditionFailure("the view was taken") }
      return try body(view)
    }
  }

  func takeView() -> sending ReadView {
    let view = slot.withLock { slot in
      let view = slot
      slot = nil
      return view
    }
    guard let view else { preconditionFailure("a view is taken once") }
    return view
  }
}

extension Backend {
  /// LMDB has about 1,000 places for readers, some of which the store itself needs.
  static let sourcesMax = 100

  /// Pins what is committed now.
  /// - Parameter waiting: buffers that may have found no room in the file: what they hold is added.
  public func makeSnapshotSource(
    _ overrides: SnapshotOverrides, waiting: [SealedBuffer] = []
  ) throws(BackendError) -> SnapshotSource {
    guard openViews < Self.sourcesMax else { throw .tooManyReaders(file: environment.path) }
    let (committed, index) = writer.withLock { ($0.committedBuffer, $0.consistentIndex) }
    let missing = waiting.filter { $0.id > committed }
    let view = try makeReadView()
    guard let last = missing.last else {
      return SnapshotSource(view, overrides, index: index, of: self)
    }
    var all = SnapshotOverrides()
    for sealed in missing { all.add(sealed.buffer.batch) }
    all.setProgress(consistentIndex: last.consistentIndex, term: last.term)
    all.add(overrides)
    return SnapshotSource(view, all, index: last.consistentIndex, of: self)
  }
}
