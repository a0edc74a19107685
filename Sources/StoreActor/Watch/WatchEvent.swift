public import ApusBase
import ApusScheduling

/// The encoded key-value that a change has replaced.
public enum PreviousValue: Sendable {
  /// Empty if the value is damaged.
  case record(Bytes)
  /// It stays in the store until a stream is ready to send it.
  case deferred(record: Revision, byteCount: Int)
}

/// Events with the previous values that were deferred, or the reason why the stream has to end.
public enum WatchSlice: Sendable {
  /// Fields of a WatchResponse.
  case events(Bytes)
  case damaged
  /// The stream has kept the files of its values open for too long.
  case overdue
}

/// One change in one wire form (with or without the previous key-value), encoded once and shared
/// by every watcher that wants this form, on any thread.
///
/// Unchecked: only the ``PreviousValueReader`` uses the variable.
public final class WatchEvent: @unchecked Sendable {
  public let key: Bytes
  public let revision: Revision
  /// Field 11 of a WatchResponse, tag and length included: ready to splice. A deferred value follows it.
  public let encoded: Bytes
  /// Its size in a response, which includes a deferred value.
  public let byteCount: Int
  private let memory: Permit
  var pinned: PinnedValue?
  let deferredRecord: Revision?
  /// Whether the store could not read its value, or the previous one.
  let isDamaged: Bool

  var deferredBytes: Int { byteCount - encoded.count }

  init(change: Change, previous: PreviousValue?, budget: Budget?) {
    (key, revision) = (change.key, change.revision)
    let isDelete = change.kind == .delete
    var (record, deferred): (Bytes?, (record: Revision, byteCount: Int)?) = (nil, nil)
    switch previous {
    case .record(let bytes): record = bytes
    case .deferred(let revision, let bytes): deferred = (revision, bytes)
    case nil: break
    }
    let previousBytes = record?.count ?? deferred?.byteCount
    let count =
      (isDelete ? 2 : 0) + FieldSize.content(change.keyValue.count)
      + (previousBytes.map(FieldSize.content) ?? 0)
    deferredRecord = deferred?.record
    isDamaged = change.keyValue.isEmpty || record?.isEmpty == true
    byteCount = FieldSize.content(count)
    let encodedBytes = byteCount - (deferred?.byteCount ?? 0)
    memory = Permit(of: budget, bytes: encodedBytes + key.count + WatchDelivery.overheadBytes)
    encoded = FieldOutput.make(atMost: encodedBytes) { output in
      output.lengthPrefix(11, count)
      if isDelete { output.integer(1, 1) }
      output.message(2, change.keyValue)
      if let previousBytes { output.lengthPrefix(3, previousBytes) }
      if let record { output.raw(record) }
    }
  }
}

extension ArraySlice<WatchEvent> {
  /// The first events that fit into `bytesMax`, but at least one, and their size.
  public func leading(bytesMax: Int) -> (count: Int, bytes: Int) {
    var (count, bytes) = (0, 0)
    for event in self {
      guard count == 0 || bytes + event.byteCount <= bytesMax else { break }
      (count, bytes) = (count + 1, bytes + event.byteCount)
    }
    return (count, bytes)
  }
}
