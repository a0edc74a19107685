import ApusBase
import CApusLMDB

/// A read transaction that is never renewed. Only for the writer, because it does not keep value
/// files from being deleted.
final class PinnedTransaction {
  let environment: Environment
  let txn: OpaquePointer

  init(_ environment: Environment) throws(BackendError) {
    self.environment = environment
    txn = try environment.beginRead()
  }

  deinit { mdb_txn_abort(txn) }

  /// Visits what the `key` table holds from `first` on, until `body` returns false. The fields of each
  /// record are verified; a value within it may be damaged.
  func scanStored(
    from first: Revision, _ body: (Revision, UnsafeRawBufferPointer) throws(BackendError) -> Bool
  ) throws(BackendError) {
    defer { withExtendedLifetime(self) {} }
    let cursor = try TableCursor(environment, txn, .key)
    var entry = try cursor.seek(first)
    while let current = entry {
      let stored = try environment.record(current, readsValue: false).payload
      guard try body(environment.revision(of: current.key).revision, stored) else { return }
      entry = try cursor.nextOfMany()
    }
  }
}
