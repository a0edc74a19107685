import ApusBase
public import RaftActor
public import StoreActor

/// Consecutive entries that a member applied at one time.
public struct AppliedBatch: Equatable, Sendable {
  /// Never empty.
  public var entries: [Entry]
  public var time: ArchiveTime
  /// The store's revision after the last entry.
  public var revision: Int64

  public init(entries: [Entry], time: ArchiveTime, revision: Int64) {
    self.entries = entries
    self.time = time
    self.revision = revision
  }

  var firstIndex: LogIndex { entries[0].index }
  var lastIndex: LogIndex { entries[entries.count - 1].index }
}

/// The member's settings that decide what an entry does. A replay must use the same ones.
public struct ApplySettings: Equatable, Sendable {
  public var maxLearners: Int
  /// The shortest TTL that a lease is granted, in seconds.
  public var leaseTTLMin: Int64
  /// True in the files of Apus up to 0.7.0. See ``StateMachine/Settings/imitatesOldestEtcd``.
  public var imitatesOldestEtcd = false

  public init(maxLearners: Int, leaseTTLMin: Int64) {
    self.maxLearners = maxLearners
    self.leaseTTLMin = leaseTTLMin
  }
}

/// The content of a file of committed entries.
public struct Segment: Equatable, Sendable {
  public var name: SegmentName
  /// The mark of the entry before the first.
  public var previousMark: EntryMark
  public var settings: ApplySettings
  /// Recent results of `HashKV` on the writer. A replay can compare one when it has reached the
  /// hash's revision and has the hash's compact revision.
  public var hashes: [KeyValueHash]
  public var batches: [AppliedBatch]
  /// The original checksums of the entries from which secrets were removed, for their marks.
  var checksums: [LogIndex: UInt32] = [:]

  public init(
    name: SegmentName, previousMark: EntryMark, settings: ApplySettings, hashes: [KeyValueHash],
    batches: [AppliedBatch]
  ) {
    self.name = name
    self.previousMark = previousMark
    self.settings = settings
    self.hashes = hashes
    self.batches = batches
  }

  /// The batches that follow `position`. Segments may overlap each other and snapshots, so a replay
  /// reads every segment through this.
  ///
  /// - Parameter position: the snapshot's position, or the last one of the previous segment.
  /// - Throws: if the segment does not continue that position.
  public func batches(after position: LogPosition) throws(ArchiveError) -> [AppliedBatch] {
    var mark = previousMark
    var rest: [AppliedBatch] = []
    for var batch in batches {
      let known = batch.entries.prefix { $0.index <= position.index }
      mark = mark.advanced(over: known) { checksums[$0.index] ?? CRC32C.extend(0, $0.data) }
      guard known.count < batch.entries.count else { continue }
      if !known.isEmpty { batch.entries.removeFirst(known.count) }
      rest.append(batch)
    }
    guard (name.first - 1...name.last.index).contains(position.index),
      !mark.contradicts(position.mark)
    else { throw .diverges(path: name.path, index: position.index) }
    return rest
  }
}
