public import ApusBase
import Glibc

/// What a snapshot file says about the cluster that wrote it.
public struct SnapshotContents: Sendable, Equatable {
  /// 0 when absent.
  public var consistentIndex: LogIndex = 0
  /// Nil in files of etcd 3.4.
  public var term: Term?
  public var confState: Bytes?
  public var storageVersion: Bytes?
  public var lineage: Bytes?
  public var clusterVersion: Bytes?
  /// Hexadecimal id and JSON of each member. Stale in files written by etcd before 3.5.24.
  public var members: [Entry] = []
  /// Hexadecimal ids.
  public var removedMembers: [Bytes] = []
  /// Newest revision in the `key` table.
  public var lastRevision: Revision?
  /// Records in the `key` table.
  public var recordCount = 0
  /// The bytes of their keys and values.
  public var recordBytes = 0
  /// The newest compaction that has begun, or 0.
  public var compactRevision: Int64 = 0
  /// Whether a SHA-256 followed the pages (it was checked).
  public var hadHash = false

  /// Whether Apus has applied the last entry, because the lineage ends there.
  public var isWrittenByApus: Bool {
    lineage?.starts(with: consistentIndex.bigEndianBytes) ?? false
  }

  public struct Entry: Sendable, Equatable {
    public let key: Bytes
    public let value: Bytes
  }

  /// Takes in one entry; a problem if etcd would not have written it.
  mutating func note(
    _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) -> BoltProblem? {
    switch bucket {
    case .key:
      guard let (revision, _) = RevisionKey.parse(key) else {
        return .badEntry(bucket: "key", reason: "a key that is no revision")
      }
      guard SeparatedRecord(value) == nil else {
        return .badEntry(bucket: "key", reason: "a record that is no key-value")
      }
      lastRevision = revision
      recordCount += 1
      recordBytes += key.count + value.count
    case .meta: return noteMeta(Bytes(key), value)
    case .cluster where Bytes(key) == BackendKey.clusterVersion: clusterVersion = Bytes(value)
    case .members: members.append(Entry(key: Bytes(key), value: Bytes(value)))
    case .membersRemoved: removedMembers.append(Bytes(key))
    default: break
    }
    return nil
  }

  private mutating func noteMeta(_ key: Bytes, _ value: UnsafeRawBufferPointer) -> BoltProblem? {
    switch key {
    case BackendKey.consistentIndex, BackendKey.term:
      guard let number = UInt64(bigEndianBytes: value) else {
        return .badEntry(bucket: "meta", reason: "a number that has not eight bytes")
      }
      if key == BackendKey.term { term = number } else { consistentIndex = number }
    case BackendKey.scheduledCompactRevision:
      compactRevision = RevisionKey.parse(value)?.revision.main ?? 0
    case BackendKey.lineage: lineage = Bytes(value)
    case BackendKey.confState: confState = Bytes(value)
    case BackendKey.storageVersion: storageVersion = Bytes(value)
    default: break
    }
    return nil
  }
}

/// Is told how many more bytes of a file have been read, by the thread that reads them.
public typealias ReadProgress = (Int) -> Void

/// etcd's snapshot files: a bbolt file, followed by its SHA-256 when a client has saved it.
public enum SnapshotFile {
  private static let hashBytes = SHA256Stream.byteCount
  private static let readBytes = 1 << 20

  /// Writes what `view` shows, with `overrides`, as a bbolt file with all ten buckets.
  ///
  /// Durable on return, but its name is not (sync the directory). On an error no file is left.
  /// Takes seconds for gigabytes: on any thread with a view of its own.
  /// - Returns: the file's size, a multiple of 4096.
  public static func export(
    from view: ReadView, to path: String, overrides: SnapshotOverrides = SnapshotOverrides()
  ) throws(BackendError) -> Int {
    do throws(BackendError) {
      let file = try onDisk(File(path, O_RDWR | O_CREAT | O_TRUNC))
      var pass = SnapshotPass(view, overrides, BoltWriter())
      let layout = try pass.writePages(to: file, at: 2 * BoltFormat.pageBytes)
      try onDisk(file.write(layout.metas, at: 0))
      try onDisk(file.sync())
      return layout.byteCount
    } catch {
      try? FileSystem.remove(path)
      throw error
    }
  }

  /// Adds the SHA-256 of the whole file at its end, as clients do who save the stream.
  public static func appendHash(to path: String) throws(BackendError) {
    let file = try onDisk(File(path, O_RDWR))
    let count = try onDisk(file.byteCount())
    let digest = try hash(file, count)
    try onDisk(file.write(digest, at: count))
    try onDisk(file.sync())
  }

  /// Whether a SHA-256 follows the pages, by etcd's rule.
  public static func hasHash(byteCount: Int) -> Bool { byteCount % 512 == hashBytes }

  /// How much is read of a snapshot to use it all: a SHA-256 at its end takes a pass of its own.
  public static func bytesToRead(of path: String) -> Int {
    let count = FileSystem.estimatedBytes(path)
    return hasHash(byteCount: count) ? 2 * count : count
  }

  /// Checks the SHA-256 at the end of the file. False if there is none.
  public static func verifyHash(
    _ path: String, progress: ReadProgress? = nil
  ) throws(BackendError) -> Bool {
    guard let (stored, computed) = try hashes(path, progress: progress) else { return false }
    guard stored == computed else { throw .snapshotHashMismatch(file: path) }
    return true
  }

  /// The SHA-256 at the end of the file, and that of what stands before it. Nil if there is none.
  public static func hashes(
    _ path: String, progress: ReadProgress? = nil
  ) throws(BackendError) -> (stored: Bytes, computed: Bytes)? {
    let file = try onDisk(File(path, O_RDONLY))
    let count = try onDisk(file.byteCount())
    guard hasHash(byteCount: count) else { return nil }
    let stored = try onDisk(file.read(hashBytes, at: count - hashBytes))
    return (stored, try hash(file, count - hashBytes, progress))
  }

  private static func hash(
    _ file: borrowing File, _ count: Int, _ progress: ReadProgress? = nil
  ) throws(BackendError) -> Bytes {
    var digest = SHA256Stream()
    var offset = 0
    let piece = UnsafeMutableRawBufferPointer.allocate(byteCount: readBytes, alignment: 16)
    defer { piece.deallocate() }
    while offset < count {
      let read = min(try onDisk(file.read(into: piece, at: offset)), count - offset)
      guard read > 0 else { break }
      digest.update(UnsafeRawBufferPointer(rebasing: piece[..<read]))
      offset += read
      progress?(read)
    }
    return digest.finish()
  }

  /// Reads the whole file without keeping its data: checks hash, structure and contents.
  public static func inspect(
    _ path: String, checksHash: Bool = true, progress: ReadProgress? = nil
  ) throws(BackendError) -> SnapshotContents {
    try read(path, overrides: SnapshotOverrides(), checksHash: checksHash, progress: progress) {
      (_, _, _, _) throws(BackendError) in
    }
  }

  /// Reads everything but the `key` table, which counts as empty, and the hash.
  public static func metadata(of path: String) throws(BackendError) -> SnapshotContents {
    var withoutKeys = SnapshotOverrides()
    withoutKeys.clear(.key)
    return try read(path, overrides: withoutKeys, checksHash: false) {
      (_, _, _, _) throws(BackendError) in
    }
  }

  /// Feeds every entry, with `overrides`, to `emit` in order of buckets and keys, and where its value is in the file.
  ///
  /// - Parameter checksHash: false if the caller has compared the SHA-256, or wants none compared.
  static func read(
    _ path: String, overrides: SnapshotOverrides, checksHash: Bool = true,
    progress: ReadProgress? = nil,
    emit: (BackendBucket, UnsafeRawBufferPointer, UnsafeRawBufferPointer, _ offset: Int?)
      throws(BackendError) ->
      Void
  ) throws(BackendError) -> SnapshotContents {
    var contents = SnapshotContents()
    if checksHash { contents.hadHash = try verifyHash(path, progress: progress) }
    let reader = try BoltReader(path: path, progress: progress)
    let buckets = try reader.buckets(in: reader.root)
    for bucket in BackendBucket.allCases {
      let found = buckets.first { $0.name == bucket.nameBytes }?.bucket
      guard found != nil || (bucket != .key && bucket != .meta) else {
        throw .badSnapshot(file: path, problem: .missingBucket("\(bucket.name)"))
      }
      func take(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
      ) throws(BackendError) {
        if let problem = contents.note(bucket, key, value) {
          throw .badSnapshot(file: path, problem: problem)
        }
        try emit(bucket, key, value, reader.offset(of: value))
      }
      var merger = overrides.merger(bucket)
      if merger.keepsSource, let found {
        var failure: BackendError?
        try reader.scan(found) { key, value in
          do throws(BackendError) {
            try merger.pass(key, value, take)
          } catch {
            failure = error
          }
          return failure == nil
        }
        if let failure { throw failure }
      }
      try merger.finish(take)
    }
    return contents
  }
}
