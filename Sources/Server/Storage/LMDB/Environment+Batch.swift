import ApusBase
import CApusLMDB
import Synchronization

// Writing a batch to the tables.

extension Environment {
  /// - Parameter progress: nil leaves index and term as they are.
  func apply(
    _ batch: WriteBatch, progress: Backend.Progress?, usage: inout ValueUsage
  ) throws(BackendError) {
    try write { (txn) throws(BackendError) in
      var last = try lastRevision(txn)
      for operation in batch.operations {
        try batch.withParts(of: operation) { (key, value) throws(BackendError) in
          try apply(operation, key, value, txn, &last, &usage)
        }
      }
      guard let progress else { return }
      try putNumber(txn, BackendKey.consistentIndex, progress.consistentIndex)
      try putNumber(txn, BackendKey.term, progress.term)
    }
  }

  private func apply(
    _ operation: WriteBatch.Operation, _ key: UnsafeRawBufferPointer,
    _ value: UnsafeRawBufferPointer, _ txn: OpaquePointer,
    _ last: inout Revision?, _ usage: inout ValueUsage
  ) throws(BackendError) {
    switch operation.kind {
    case .put:
      try put(txn, operation.bucket, key, value)
    case .delete:
      try delete(txn, operation.bucket, key)
    case .putRecord:
      guard let revision = RevisionKey.parse(key)?.revision else {
        throw .badKey(bucket: .key, byteCount: key.count)
      }
      let isNewest = last.map { $0 < revision } ?? true
      if !isNewest, let old = try TableCursor(self, txn, .key).find(key) {
        usage.remove(unverifiedPayload(of: old), isMoved: true)
      }
      try putStored(txn, .key, key, value, append: isNewest)
      usage.add(value, at: revision)
      if isNewest { last = revision } else { rearranges(txn) }
    case .removeRecord:
      rearranges(txn)
      let ordinary = UnsafeRawBufferPointer(rebasing: key[..<RevisionKey.byteCount])
      let cursor = try TableCursor(self, txn, .key)
      guard let old = try cursor.find(ordinary) else { return try deleteStored(txn, .key, key) }
      usage.remove(unverifiedPayload(of: old), isMoved: false)
      try uncount(old, in: .key)
      try cursor.delete()
    }
  }

  private func rearranges(_ txn: OpaquePointer) {
    lastRearrangement.store(mdb_txn_id(txn), ordering: .releasing)
  }

  func lastRevision(_ txn: OpaquePointer) throws(BackendError) -> Revision? {
    let cursor = try TableCursor(self, txn, .key)
    guard let (key, _) = try cursor.last() else { return nil }
    return try revision(of: key).revision
  }

  func put(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer,
    _ value: UnsafeRawBufferPointer
  ) throws(BackendError) {
    guard !key.isEmpty, key.count <= LongKey.keyBytesMax else {
      throw .badKey(bucket: bucket, byteCount: key.count)
    }
    guard LongKey.needsLongForm(key) else { return try putStored(txn, bucket, key, value) }
    let storedKey = LongKey.storedKey(key)
    let storedValue = LongKey.storedValue(key, value)
    try storedKey.withBuffer { (key) throws(BackendError) in
      try storedValue.withBuffer { (value) throws(BackendError) in
        try putStored(txn, bucket, key, value)
      }
    }
  }

  private func delete(
    _ txn: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
  ) throws(BackendError) {
    guard !key.isEmpty else { return }
    guard LongKey.needsLongForm(key) else { return try deleteStored(txn, bucket, key) }
    let storedKey = LongKey.storedKey(key)
    try storedKey.withBuffer { (raw) throws(BackendError) in
      try deleteStored(txn, bucket, raw)
    }
  }

  func putNumber(
    _ txn: OpaquePointer, _ key: Bytes, _ number: UInt64
  ) throws(BackendError) {
    let value = number.bigEndianBytes
    try key.withBuffer { (key) throws(BackendError) in
      try value.withBuffer { (value) throws(BackendError) in
        try putStored(txn, .meta, key, value)
      }
    }
  }
}
