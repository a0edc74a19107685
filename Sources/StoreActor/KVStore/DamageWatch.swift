import ApusBase
import ApusStorage

/// Reacts to corruption that any thread has found, for example during a snapshot, a hash or a
/// defragmentation.
///
/// A damaged value fails only the requests that need it. Any other damage stops the store, because
/// it could no longer apply entries as its peers do.
final class DamageWatch {
  private let store: StoreState
  private(set) var values: ValueDamage?
  /// The last finished compaction when `values` was checked, since one may remove damaged values.
  private var checkedCompaction: Int64 = -1

  init(_ store: StoreState) { self.store = store }

  func check() {
    let (backend, buffers) = (store.backend, store.buffers)
    if let error = backend.damage { store.stop(after: error) }
    if !store.isInstalling, backend.damagedValues.forgetMended() {
      do throws(BackendError) { try buffers.renew() } catch { store.stop(after: error) }
    }
    guard let found = backend.damagedValues.summary else { return values = nil }
    let finished = store.machine.kv.finishedCompactRevision
    guard found != values || finished != checkedCompaction else { return }
    backend.damagedValues.forget { $0.main <= finished && (try? buffers.fields(at: $0)) == nil }
    (values, checkedCompaction) = (backend.damagedValues.summary, finished)
  }

  /// A snapshot has replaced all values.
  func storeReplaced() {
    store.backend.damagedValues.forget { _ in true }
    (values, checkedCompaction) = (nil, -1)
  }
}
