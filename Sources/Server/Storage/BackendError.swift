import ApusBase
import Glibc

/// What can go wrong with the store's files. `description` says which file and what to do.
public enum BackendError: Error, Equatable, Sendable {
  /// Another process (or another handle in this one) has the directory. Pid nil: unknown.
  case directoryInUse(directory: String, ownerPID: Int32?)
  /// The file system has no room. Nothing of the batch was kept; it may be tried again.
  case diskFull(file: String, errno: Int32)
  /// The file has grown to the configured map. Nothing of the batch was kept.
  case mapFull(file: String, mapBytes: Int)
  /// A system call failed. After a failed write or sync the backend refuses further commits.
  case ioFailure(file: String, operation: String, errno: Int32)
  /// Every place for a reader of the file is taken. Nothing was done; it may be tried again.
  case tooManyReaders(file: String)
  /// LMDB does not do what it was asked to, for no fault of the file's content.
  case refused(file: String, operation: String, reason: String)
  /// The content is not what a store wrote.
  case corrupted(file: String, detail: String)
  /// A read error, or a mapped file that has shrunk. The bytes may be intact.
  case unreadable(file: String, offset: Int)
  /// A later release has written the store.
  case newerFormat(file: String, format: UInt32)
  /// Records refer to a file that is not there.
  case missing(file: String)
  /// The file ends before pages that it should hold.
  case cutShort(file: String, byteCount: Int, expected: Int)
  /// An earlier write failed in a way that leaves durability unknown; open the store anew.
  case unusable(file: String)
  /// Empty, or longer than the 32,768 bytes that a snapshot file can hold.
  case badKey(bucket: BackendBucket, byteCount: Int)
  /// A snapshot file that cannot be read.
  case badSnapshot(file: String, problem: BoltProblem)
  /// The SHA-256 at a snapshot's end does not fit its content.
  case snapshotHashMismatch(file: String)
  /// A snapshot older than what the running store holds.
  case snapshotTooOld(file: String, index: UInt64, current: UInt64)
}

/// What is wrong with the bytes of a bbolt file.
public enum BoltProblem: Error, Equatable, Sendable {
  /// Neither meta page has the magic number, version and checksum of a bbolt file.
  case noValidMeta
  /// The file ends before its own high-water mark.
  case truncated(expectedBytes: UInt64, actualBytes: UInt64)
  /// A page or an element of it points outside, has the wrong kind, or breaks key order.
  case badPage(id: UInt64, reason: String)
  /// Deeper than any real file, or more pages than the file has: pages refer to each other.
  case cycle(id: UInt64)
  /// A bucket name the caller asked for is missing.
  case missingBucket(String)
  /// A key or value that etcd would not have written there.
  case badEntry(bucket: String, reason: String)
  case wrongChecksum
  case io(errno: Int32)
}

extension BackendError {
  /// A failed system call, as ``FileFailure`` sees it.
  static func system(_ path: String, _ operation: String, _ code: Int32) -> BackendError {
    FileFailure(errno: code) == .noRoom
      ? .diskFull(file: path, errno: code)
      : .ioFailure(file: path, operation: operation, errno: code)
  }

  init(_ error: SystemCallError) { self = .system(error.subject, error.call, error.errno) }

  /// Whether the store's files did not yield what was written. Only another read shows if that lasts.
  public var isDamage: Bool {
    switch self {
    case .corrupted, .unreadable: true
    default: false
    }
  }

  /// Whether a commit that ended so has left everything as it was, and may succeed later.
  public var mayPass: Bool {
    switch self {
    case .diskFull, .mapFull, .tooManyReaders: true
    case .ioFailure(_, _, let code): FileFailure(errno: code) == .passing
    default: false
    }
  }

  /// What is noticed before the deciding meta page is written leaves nothing in doubt; so does a bad
  /// key.
  var leavesDurabilityUnknown: Bool {
    if case .badKey = self { return false }
    return !mayPass
  }
}

extension BackendError: CustomStringConvertible {
  public static let unreadableText = "cannot be read, but may be intact; check the device"

  public var description: String {
    switch self {
    case .directoryInUse(let directory, let pid):
      "store directory \(directory) is in use by "
        + (pid.map { "process \($0)" } ?? "another process")
        + "; stop it, or choose another data directory"
    case .diskFull(let file, let code):
      "\(FileFailure.shortage(of: file, errno: code)); free space there, then compact and defragment"
    case .mapFull(let file, let mapBytes):
      "\(file) has reached its map of \(mapBytes) bytes; compact and defragment, "
        + "or start with a larger map"
    case .ioFailure(let file, let operation, let code):
      "\(operation) failed on \(file): \(String(cString: strerror(code))) (errno \(code)); "
        + "check the device, then restart this member"
    case .tooManyReaders(let file):
      "too many concurrent readers of \(file); try again later"
    case .refused(let file, let operation, let reason):
      "\(operation) failed on \(file): \(reason); restart this member"
    case .cutShort(let file, let byteCount, let expected):
      "\(file) is cut short: it has \(byteCount) of \(expected) bytes, perhaps after an "
        + "interrupted copy. Copy it again, replace the member (member remove, member add), or "
        + "restore a backup"
    case .missing(let file):
      "\(file) is missing, and the store needs the values in it. Put it back, replace the member "
        + "(member remove, member add), or restore a backup"
    case .corrupted(let file, let detail):
      "\(file) is damaged (\(detail)). A running member repairs itself from an intact one. If "
        + "there is none, restore a backup, or save what is readable with apusutl salvage"
    case .unreadable(let file, let offset):
      "the bytes at offset \(offset) of \(file) \(Self.unreadableText)"
    case .newerFormat(let file, let format):
      "\(file) has store format \(format), and this release reads formats up to "
        + "\(StoreFormat.current.rawValue); start the release that wrote it"
    case .unusable(let file):
      "\(file) accepts no more writes since an earlier write failed; restart this member"
    case .badKey(let bucket, let byteCount):
      "a key of \(byteCount) bytes in table \(bucket.name); allowed are 1 to 32768"
    case .badSnapshot(let file, let problem):
      "\(file) is not a usable snapshot: \(problem)"
    case .snapshotHashMismatch(let file):
      "the SHA-256 at the end of \(file) does not match its content; fetch the snapshot again"
    case .snapshotTooOld(let file, let index, let current):
      "\(file) ends at index \(index), but the store is already at \(current)"
    }
  }
}

extension BoltProblem: CustomStringConvertible {
  public var description: String {
    switch self {
    case .noValidMeta: "no valid meta page (not a bbolt file, or damaged)"
    case .truncated(let expected, let actual):
      "the file has \(actual) bytes where its header says \(expected)"
    case .badPage(let id, let reason): "page \(id): \(reason)"
    case .cycle(let id): "page \(id) is reached more than once"
    case .missingBucket(let name): "bucket \(name) is missing"
    case .badEntry(let bucket, let reason): "bucket \(bucket): \(reason)"
    case .wrongChecksum: "its pages do not match their checksum"
    case .io(let code): String(cString: strerror(code))
    }
  }
}
