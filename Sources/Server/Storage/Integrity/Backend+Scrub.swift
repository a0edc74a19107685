import ApusBase
import Synchronization

// Reading all of an open store to find damage, concurrently with its writer. Any thread.

extension Backend {
  private static let scrubSliceBytes = 256 << 10

  /// Verifies the structure of the LMDB database, and that no table has lost or gained a record.
  ///
  /// LMDB reuses no page while a transaction is pinned, so the file grows under a write load.
  /// - Parameters:
  ///   - growthMax: the growth, in bytes, at which the walk is abandoned.
  ///   - progress: receives the bytes read, and whether the file has begun to grow.
  /// - Returns: false if the walk was abandoned.
  public func scrubPages(
    growthMax: Int, progress: @escaping (_ bytes: Int, _ isGrowing: Bool) -> Void
  ) throws(BackendError) -> Bool {
    let (startBytes, startGeneration) = (sizes.tree, generation)
    var started: (pin: PinnedTransaction, walk: TableWalk)?
    var isWalking = false
    // Under the lock, the walk begins at the meta page of the pinned transaction.
    try writer.withLock { (state) throws(BackendError) in
      guard !state.isUnusable else { throw .unusable(file: environment.path) }
      started = (
        try PinnedTransaction(environment),
        try TableWalk(
          path: directory + "/" + StoreFile.data,
          progress: { if isWalking { progress($0, self.sizes.tree > startBytes) } }
        ) { (damage) throws(BackendError) in throw damage }
      )
    }
    guard let pin = started?.pin, var walk = started?.walk else { return false }
    defer { withExtendedLifetime(pin) {} }
    isWalking = true
    let abandoned = BackendError.tooManyReaders(file: directory)
    var visited = 0
    do throws(BackendError) {
      try walk.check { (_) throws(BackendError) in
        defer { visited += 1 }
        guard visited % 64 == 0 else { return }
        if sizes.tree - startBytes > growthMax || generation != startGeneration { throw abandoned }
      }
    } catch {
      if error == abandoned { return false }
      throw error
    }
    return true
  }

  /// Verifies the checksums of all records and values. No transaction is open during `progress`.
  ///
  /// A damaged value is noted like one that a request has met, and the scan continues.
  /// - Throws: for any other damage.
  public func scrubRecords(progress: (_ bytes: Int) -> Void) throws(BackendError) {
    for bucket in BackendBucket.allCases where bucket != .key {
      var next: Bytes? = []
      while let start = next { progress(try scrubSlice(of: bucket, from: start, next: &next)) }
    }
    // Without an end, a steady write load could keep the scan from finishing.
    guard let last = try makeReadView().lastRevision() else { return }
    var next: Revision? = Revision(main: 0)
    while let start = next, start <= last { progress(try scrubSlice(from: start, next: &next)) }
  }

  private func scrubSlice(
    of bucket: BackendBucket, from start: Bytes, next: inout Bytes?
  ) throws(BackendError) -> Int {
    var bytes = 0
    next = nil
    try makeReadView().scan(bucket, from: start) { key, value in
      bytes += key.count + value.count
      if bytes >= Self.scrubSliceBytes { next = Bytes(key) + [0] }
      return next == nil
    }
    return bytes
  }

  private func scrubSlice(from start: Revision, next: inout Revision?) throws(BackendError) -> Int {
    var bytes = 0
    next = nil
    try makeReadView().scanRecords(from: start, damagedValue: { _ in }) { revision, _, record in
      bytes += record.count
      if bytes >= Self.scrubSliceBytes {
        next = Revision(main: revision.main, sub: revision.sub + 1)
      }
      return next == nil
    }
    return bytes
  }
}
