import ApusBase
import Synchronization

extension Backend {
  /// The format of the store's records.
  public var format: StoreFormat { environment.format }

  /// Rewrites a store of format 1 or 2 in the current format, and blocks meanwhile.
  ///
  /// The copy replaces the old file by a rename once it is complete and synced, so a crash leaves one
  /// of the two. Value files stay as they are. After an error the old file stays in use.
  ///
  /// - Precondition: no defragmentation is under way.
  public func upgradeFormat() throws(BackendError) {
    guard format != .current else { return }
    try writer.withLock { (state) throws(BackendError) in
      precondition(state.copy == nil, "a defragmentation is under way")
      let target: Environment
      do throws(BackendError) {
        target = try Self.makeTemporary(directory, options, owner)
        let copy = DefragmentCopy(
          .start, target: target, values: state.values, sizeInUse: sizeInUseBytes)
        while !copy.isCopied { try copy.copy(from: environment, maxBytes: Self.copySliceBytes) }
        try target.sealAfterBulkLoad(syncEachCommit: !options.noSync)
      } catch {
        try? Self.removeTemporaries(directory)
        throw error
      }
      try swapIn(target, &state)
      try publish(state)
    }
  }
}
