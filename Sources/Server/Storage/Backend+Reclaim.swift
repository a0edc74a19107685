import Synchronization

// Giving space back to the file system, in slices between commits.

extension Backend {
  /// Deletes a value file, moves a slice of values, or cuts `maxBytes` off a large snapshot or off a tree
  /// that was replaced. BACKEND thread.
  ///
  /// - Throws: like a commit, but for errors that may pass: then it is to be called again later.
  public func reclaim(maxBytes: Int) throws(BackendError) -> ReplacedFiles.Progress {
    try writer.withLock { (state) throws(BackendError) in
      state.values.resumeMovesIfSpaceWasFreed()
      // A file that cannot be cut only takes space, until its values have moved.
      for file in values.files.all.values where file.hasUnreachableEnd {
        if (try? file.cutUnreachableEnd(by: maxBytes)) != nil { return .goesOn }
      }
      do throws(BackendError) {
        if try collectValues(maxBytes: Self.gentleSliceBytes, &state) { return .goesOn }
      } catch {
        // Damage to the database itself is reported through `Environment.damage`.
        if !error.mayPass, !error.isDamage { throw error }
      }
      let progress = state.replaced.reclaim(maxBytes: maxBytes)
      try publish(state)
      return progress == .done && state.values.hasEmptiedFiles ? .waitsForReaders : progress
    }
  }

  /// - Returns: false if there is nothing to do.
  func collectValues(maxBytes: Int, _ state: inout WriterState) throws(BackendError) -> Bool {
    guard !state.isUnusable else { throw .unusable(file: environment.path) }
    let values = state.values
    do throws(BackendError) {
      if try values.deleteFile(environment) {
        replenishReserve(state)
        return true
      }
      let hasSwept = try values.sweep(environment, maxBytes: maxBytes) {
        (moved) throws(BackendError) in try write(moved, progress: nil, &state)
      }
      if hasSwept { try publish(state) }
      return hasSwept
    } catch {
      if case .diskFull = error, state.reserve.release() { return true }
      values.pauseMoves()
      throw error
    }
  }

  /// A defragmentation needs the reserve's space for its copy.
  func replenishReserve(_ state: WriterState) {
    if state.copy == nil { state.reserve.replenish(in: directory, storeBytes: sizeBytes) }
  }
}
