import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusStorage
import Glibc
import RaftActor
import StoreActor
import Synchronization

/// Writes etcd's database: by appending where it can, and otherwise anew. All its calls block.
final class DatabaseWriter: Sendable {
  /// Nothing was written, because a new file would not fit.
  struct NoSpace: Error, CustomStringConvertible {
    let needed: Int64

    var description: String { "the disk needs \(NumberText.size(needed)) of free space" }
  }

  private struct State {
    /// What this process has last left in place.
    var written: (fingerprint: EtcdFiles.Fingerprint, index: LogIndex, generation: UInt64)?
    /// Nil if the next update cannot append.
    var file: GrowingSnapshot?
    var isFinished = false
  }

  /// So few compacted records are not worth a rewrite, unless the file nears the quota.
  private static let garbageBytesMin = 16 << 20

  private let layout: MemberDirectory
  private let files: EtcdFiles
  private let backend: Backend
  private let quotaBytes: Int64
  /// Whether an operator has started the member on an outvoted store.
  private let acceptsDivergence: Bool
  private let metrics: WayBackMetrics
  private let log: EtcdLogger
  private let state = Mutex(State())

  init(_ wiring: MemberWiring, log: EtcdLogger) {
    layout = wiring.configuration.directory
    files = EtcdFiles(layout)
    backend = wiring.storage.backend
    quotaBytes = Int64(wiring.configuration.quotaBackendBytes)
    acceptsDivergence = (try? StoreReplacement(layout).hasDiverged) == true
    metrics = wiring.metrics.wayBack
    self.log = log
    if (try? files.areMaintained) == true {
      metrics.databaseBytes.set(FileSystem.estimatedBytes(layout.etcdStore))
    }
  }

  var space: ExportSpace { ExportSpace(layout, storeBytes: Int64(backend.sizeInUseBytes)) }

  /// Whether the last export has been deleted or replaced.
  func isDatabaseLost() throws -> Bool {
    try state.withLock { try $0.written.map { try !files.confirm($0.fingerprint) } ?? false }
  }

  /// Verifies the whole file. After a finding, the next update writes it anew.
  func scrub() -> (reason: String, isProven: Bool)? {
    guard let damage = files.findDamage() else { return nil }
    // A file that may be intact is better than one that does not fit.
    guard damage.isProven || (try? requireSpace()) != nil else { return nil }
    state.withLock { $0.file = nil }
    return damage
  }

  /// Whether the file should be written anew even if it lacks nothing.
  func needsRewrite(compactedAt revision: Int64) throws -> Bool {
    try state.withLock { state in
      guard let file = state.file else { return false }
      if isOversized(file, adding: 0) { return true }
      // After a crash, etcd would replay the compaction from the WAL.
      return try file.checkedCompaction < revision
        && state.file?.survivesCompaction(of: backend.makeSnapshotSource(.init())) == false
    }
  }

  func requireSpace() throws {
    let space = space
    let needed = space.bytesForExport(hasDatabase: try FileSystem.exists(layout.etcdStore))
    guard space.freeBytes >= needed, !space.isNeededByMember else { throw NoSpace(needed: needed) }
  }

  /// All entries in `pin` must be durable in the WAL and in the store.
  ///
  /// - Parameter newBytes: an estimate of what the file lacks.
  func update(with pin: PinnedStore, newBytes: Int) throws {
    try state.withLock { state in
      guard !state.isFinished else { return }
      let mayAppend =
        state.file.map { !isBloated($0, adding: newBytes) && !isOversized($0, adding: newBytes) }
        ?? false
      try update(&state, pin.source, removedThrough: pin.removedThrough, mayAppend: mayAppend)
    }
  }

  /// Adds the last writes of a member whose threads have stopped.
  func finish(removedThrough removed: Int64) throws {
    try state.withLock { state in
      state.isFinished = true
      // Without the record, the store was outvoted, or a restore has replaced the directory.
      guard try files.areMaintained || state.written == nil else { return }
      let membership = try StoreLoader.membership(backend: backend, position: .init())
      var overrides = SnapshotOverrides()
      overrides.setConfState(membership.confState)
      overrides.setStorageVersion(of: membership, olderVersion: .oldestWayBack)
      let source = try backend.makeSnapshotSource(overrides)
      // A stop shrinks the file only if etcd might refuse writes otherwise.
      let mayAppend =
        state.file.map { !nearsQuota($0.byteCount) || !isOversized($0, adding: 0) } ?? false
      if mayAppend, let last = state.written,
        (last.index, last.generation) == (source.index, source.generation),
        try files.confirm(last.fingerprint)
      {
        return
      }
      log.info("writing the last changes to etcd's database", ("path", layout.etcdStore))
      try update(&state, source, removedThrough: removed, mayAppend: mayAppend)
    }
  }

  func close(isStoreIntact: Bool) throws {
    try state.withLock { state in
      let stored = isStoreIntact ? backend.progress.consistentIndex : nil
      try layout.carryOut(.closeWayBack(stored: stored), log: log)
      (state.written, state.file) = (nil, nil)
      metrics.databaseBytes.set(0)
    }
  }

  /// A rewrite after each growth by half writes every byte at most three more times. The file grows
  /// less if the disk is tight, or if it nears the quota, against which etcd counts it.
  private func isBloated(_ file: GrowingSnapshot, adding newBytes: Int) -> Bool {
    let (space, bytes) = (space, file.byteCount + newBytes)
    let spare = space.freeBytes - space.bytesForExport(hasDatabase: true)
    let isTight = spare < file.initialBytes / 2 || nearsQuota(bytes)
    return spare >= 0 && bytes - file.initialBytes > file.initialBytes / (isTight ? 8 : 2)
  }

  /// Whether a compaction has left the file much larger than a new one, and that fits.
  private func isOversized(_ file: GrowingSnapshot, adding newBytes: Int) -> Bool {
    let bytes = file.byteCount + newBytes
    let live = file.bytesAfterRewrite(ofStoreWith: backend.sizeInUseBytes)
    let garbageMax = nearsQuota(bytes) ? live / 8 : max(live, Self.garbageBytesMin)
    guard bytes - live > garbageMax, (try? requireSpace()) != nil else { return false }
    return (try? file.predatesCompaction(in: backend.makeReadView())) == true
  }

  private func nearsQuota(_ bytes: Int) -> Bool { quotaBytes > 0 && bytes > quotaBytes / 4 * 3 }

  private func update(
    _ state: inout State, _ source: SnapshotSource, removedThrough removed: Int64, mayAppend: Bool
  ) throws {
    var file: GrowingSnapshot
    if mayAppend, var last = state.file.take(),
      last.isContinued(by: source, removedThrough: removed),
      try last.survivesCompaction(of: source),
      let written = state.written?.fingerprint, try files.confirm(written),
      let opened = try? File(layout.etcdStore, O_WRONLY)
    {
      let lock = try lockDatabase(expecting: written)
      defer { withExtendedLifetime(lock) {} }
      file = last
      try files.announceAppend(to: written, through: source.index)
      try file.append(source, to: opened)
      metrics.appends.increment()
    } else {
      file = try rewrite(source)
    }
    guard let fingerprint = try files.fingerprint(), fingerprint.index == source.index else {
      throw StorageError("the file was deleted or replaced")
    }
    (state.written, state.file) = ((fingerprint, source.index, source.generation), file)
    metrics.databaseBytes.set(file.byteCount)
    _ = try files.confirm(fingerprint)
  }

  /// etcd and its tools lock the file while they write to it.
  private func lockDatabase(expecting expected: EtcdFiles.Fingerprint?) throws -> EtcdStoreLock {
    let lock = try EtcdStoreLock(layout.etcdStore, isExclusive: false, wal: nil, timeout: nil)
    guard try files.fingerprint() == expected else {
      throw StorageError("another program has changed the file")
    }
    guard try acceptsDivergence || !StoreReplacement(layout).hasDiverged else {
      throw StorageError("the store differs from the majority's")
    }
    return lock
  }

  private func rewrite(_ source: SnapshotSource) throws -> GrowingSnapshot {
    try requireSpace()
    let (began, former) = (Instant.now, try files.fingerprint())
    defer { try? FileSystem.remove(files.draft) }
    let file = try GrowingSnapshot(source, at: files.draft)
    // Only now, because an etcd that waits for the lock would run on the replaced file.
    let lock = try lockDatabase(expecting: former)
    defer { withExtendedLifetime(lock) {} }
    try layout.carryOut(.publishExport(source.index), log: log)
    metrics.exports.increment()
    log.info(
      "updated etcd's database", ("path", layout.etcdStore), ("consistent-index", source.index),
      ("size-bytes", file.byteCount), ("took", Instant.now - began))
    return file
  }
}
