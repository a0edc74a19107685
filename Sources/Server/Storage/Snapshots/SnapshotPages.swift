public import ApusBase
public import RaftActor
import Synchronization

/// What a view shows as a snapshot file, from its first byte to its last. The file is on no disk.
///
/// Its first bytes say where its last pages are, so the view is gone through once before, only to lay the
/// pages out. The view stays as long as this does, and keeps the pages it shows from being used again.
struct SnapshotPages {
  private static let stepBytes = 256 << 10

  private let view: ReadView
  private let overrides: SnapshotOverrides
  private var layoutPass: SnapshotPass
  private var pass: SnapshotPass?

  init(_ view: ReadView, _ overrides: SnapshotOverrides) {
    self.view = view
    self.overrides = overrides
    layoutPass = SnapshotPass(view, overrides, BoltWriter(keepsPages: false))
  }

  /// Lays out what `maxBytes` of entries take. The file's layout, once that is all.
  mutating func prepare(maxBytes: Int) throws(BackendError) -> BoltLayout? {
    try layoutPass.advance(maxBytes: maxBytes)
    return layoutPass.layout
  }

  /// See ``SnapshotBody/next()``.
  mutating func next() throws(BackendError) -> Bytes? {
    guard let layout = try prepare(maxBytes: 16 * Self.stepBytes) else { return [] }
    guard pass != nil else {
      pass = SnapshotPass(view, overrides, BoltWriter())
      return layout.metas
    }
    if pass?.layout != nil { pass = nil }
    try pass?.advance(maxBytes: Self.stepBytes)
    return pass?.takePages()
  }
}

/// The store on its way to another member.
public final class MemberSnapshot: SnapshotBody {
  private let pages: Mutex<SnapshotPages>

  public init(_ source: SnapshotSource) {
    pages = Mutex(SnapshotPages(source.takeView(), source.overrides))
  }

  public func next() throws -> Bytes? { try pages.withLock { try $0.next() } }
}
