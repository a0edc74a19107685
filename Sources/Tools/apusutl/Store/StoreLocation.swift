// Whose store a path names.

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import Glibc
import RaftActor
import StoreActor

enum StoreLocation: Equatable {
  /// A member of Apus: the directory with its store.
  case apus(String)
  /// A member of etcd, or a snapshot: the file.
  case etcd(String)

  /// - Parameter path: a data directory, the directory or file of a store in one, or a snapshot.
  init(_ path: String, timeout: Duration) throws(CommandFailure) {
    try requireFile(path)
    let isDirectory = (try? PosixFileSystem().list(path)) != nil
    if !isDirectory {
      let parent = Path.directory(of: path)
      let isLive = path.hasSuffix(".lmdb") && Backend.exists(directory: parent)
      self = isLive ? .apus(parent) : .etcd(path)
    } else if Backend.exists(directory: path) {
      self = .apus(path)
    } else {
      try self.init(of: MemberDirectory(path), timeout: timeout)
    }
  }

  /// The store that holds a member's current data.
  ///
  /// - Parameter timeout: how long to wait for etcd to exit. Zero waits without limit.
  init(of member: MemberDirectory, timeout: Duration) throws(CommandFailure) {
    let (ours, etcds) = (Self.apus(member.store), Self.etcd(member.etcdStore))
    let hasOurs = Backend.exists(directory: member.store)
    if hasOurs, !Path.exists(member.etcdStore) {
      self = ours
      return
    }
    try requireFile(member.etcdStore)
    // While etcd runs, its file cannot be examined. A lock on the WAL may also be that of Apus.
    let lock = try CommandFailure.translating {
      try EtcdStoreLock(member.etcdStore, isExclusive: false, wal: nil, timeout: timeout)
    }
    defer { withExtendedLifetime(lock) {} }
    self = hasOurs && !Self.isEtcdsNewer(member) ? ours : etcds
  }

  private static func isEtcdsNewer(_ member: MemberDirectory) -> Bool {
    let noWait = Duration.milliseconds(1)
    // Nil if the WAL is damaged, or is in a directory that the command does not know.
    let verdict = (try? StoppedMember(layout: member, timeout: noWait).examine())
      .flatMap { $0.problem == nil ? $0.isEtcds : nil }
    guard verdict != false, let continued = EtcdFiles(member).continuation else {
      return verdict ?? false
    }
    // A failed start of etcd also writes to the file, which then still lags behind the store.
    do throws(BackendError) {
      let store = try open(member.store, timeout: noWait, isCopy: true)
      return verdict ?? (continued.index > store.progress.consistentIndex)
    } catch {
      if case .directoryInUse = error { return false }
      return verdict ?? continued.hasNewEntries
    }
  }

  var path: String {
    switch self {
    case .apus(let path), .etcd(let path): path
    }
  }

  /// The size of the file.
  var byteCount: Int {
    var status = stat()
    let file = self == .apus(path) ? path + "/store.lmdb" : path
    return stat(file, &status) == 0 ? Int(status.st_size) : 0
  }

  /// Waits for etcd to release its file, and keeps it out for as long as the result lives.
  func lockOutEtcd(timeout: Duration) throws(CommandFailure) -> EtcdStoreLock? {
    guard case .etcd(let file) = self else { return nil }
    let member = MemberDirectory(Path.directory(of: Path.directory(of: Path.directory(of: file))))
    let wal = member.etcdStore == file ? member.wal : nil
    return try CommandFailure.translating {
      try EtcdStoreLock(file, isExclusive: false, wal: wal, timeout: timeout)
    }
  }

  /// Opens a member's store if all its pages are whole. Waits for a process that has it open.
  ///
  /// - Parameters:
  ///   - timeout: zero waits without limit.
  ///   - isCopy: accepts missing values.
  static func open(
    _ directory: String, timeout: Duration, isWritable: Bool = false, isCopy: Bool = false,
    progress: ReadProgress? = nil
  ) throws(BackendError) -> Backend {
    var options = BackendOptions()
    options.isCopy = isCopy
    options.isReadOnly = !isWritable
    return try whenUnused(timeout: timeout) { () throws(BackendError) in
      try Backend.open(directory: directory, options: options, progress: progress)
    }
  }
}

extension StoreLocation {
  /// Visits all entries of some tables, in order.
  func scan(
    _ tables: [BackendBucket], timeout: Duration, progress: ReadProgress? = nil,
    _ body: (BackendBucket, UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
  ) throws(BackendError) {
    switch self {
    case .apus(let directory):
      let view = try Self.open(directory, timeout: timeout, progress: progress).makeReadView()
      for table in tables {
        try view.scan(table) { (key, value) throws(BackendError) in
          body(table, key, value)
          return true
        }
      }
    case .etcd(let file):
      let reader = try BoltReader(path: file, progress: progress)
      for (name, bucket) in try reader.buckets(in: reader.root) {
        guard let table = tables.first(where: { $0.nameBytes == name }) else { continue }
        try reader.scan(bucket) { key, value in
          body(table, key, value)
          return true
        }
      }
    }
  }
}
