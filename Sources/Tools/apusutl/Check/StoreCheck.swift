// Whether a member's store is whole.

import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import Glibc
import RaftActor
import StoreActor

struct StoreCheck {
  private(set) var recordCount = 0
  private(set) var revision: Int64 = 0
  private(set) var index: LogIndex = 0
  /// What cannot be read; nil if all can.
  private(set) var damage: String?

  /// - Throws: if the member runs.
  init(
    _ location: StoreLocation, timeout: Duration, progress: @escaping ReadProgress
  ) throws(CommandFailure) {
    do throws(BackendError) {
      var unreadable: String?
      var (records, newest, position): (Int, Int64, LogIndex) = (0, 0, 0)
      try location.scan(BackendBucket.allCases, timeout: timeout, progress: progress) {
        table, key, value in
        records += 1
        switch table {
        case .key:
          if let (revision, _) = RevisionKey.parse(key),
            (try? StoredKeyValue(parsing: value)) != nil
          {
            newest = revision.main
          } else {
            unreadable = unreadable ?? "the record after revision \(newest) cannot be read"
          }
        case .meta where Bytes(key) == BackendKey.consistentIndex:
          position = UInt64(bigEndianBytes: value) ?? 0
        default: break
        }
      }
      (recordCount, revision, index, damage) = (records, newest, position, unreadable)
    } catch {
      if case .directoryInUse = error { throw CommandFailure(error) }
      damage = error.description
    }
  }
}
