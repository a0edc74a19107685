/// A compaction in progress. It first visits all keys, and then removes records in revision order.
struct CompactionPass: Sendable {
  var cursor: CompactionCursor
  var unneeded = UnneededRecords()
}

extension KeyValueMachine {
  /// Puts a new limit to history in force: reads below `revision` are refused from here on.
  ///
  /// The owner stores ``compactRevision`` as scheduled, then calls ``compactionStep(keys:marks:drops:)``
  /// until it is done, and stores ``finishedCompactRevision``.
  /// - Throws: `compacted` if the limit is there or above already, `futureRevision`.
  public mutating func compact(at revision: Int64) throws(KVError) {
    if revision <= compactRevision { throw .compacted }
    if revision > currentRevision { throw .futureRevision }
    compactRevision = revision
    recordCounts.forget(before: revision)
  }

  /// Removes records that compaction has made unreachable, a slice at a time.
  ///
  /// A limit set while a pass is under way gets a pass of its own afterwards. After a restart the
  /// pass begins anew; what it removed before stays removed, and the outcome is the same.
  /// - Parameters:
  ///   - keys: about how many keys to look at.
  ///   - marks: at most how many changes the index forgets.
  ///   - drops: at most how many records to remove, oldest first.
  /// - Returns: whether nothing is left to do.
  public mutating func compactionStep(
    keys: Int, marks: Int = .max, drops: Int = .max
  ) -> Bool {
    guard finishedCompactRevision < compactRevision else { return true }
    // Move the pass out of `self`, to avoid copy-on-write.
    var pass = compaction ?? CompactionPass(cursor: CompactionCursor(revision: compactRevision))
    compaction = nil
    if !pass.cursor.isDone {
      var cursor = pass.cursor
      index.compact(&cursor, keys: keys, drops: marks) { pass.unneeded.add($0) }
      pass.cursor = cursor
    }
    if pass.cursor.isDone {
      for _ in 0..<drops {
        guard let record = pass.unneeded.popFirst() else { break }
        store.remove(record.revision, isTombstone: record.isTombstone)
        removedRecords += 1
      }
    }
    if pass.cursor.isDone && pass.unneeded.isEmpty {
      finishedCompactRevision = pass.cursor.revision
    } else {
      compaction = pass
    }
    return finishedCompactRevision == compactRevision
  }
}
