import ApusAutopilot
import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import ApusStorage
import RaftActor
import Synchronization

/// The ``BootstrapHost`` of a real data directory.
final class MemberDisk: BootstrapHost {
  private let loader: StorageLoader
  private let layout: MemberDirectory
  /// A damaged store alone is repaired under the same ID, in standby.
  private let isWALDamaged: Bool
  /// Whether the WAL may only be unreadable, so that the member could keep its ID.
  private let mayWALRecover = Atomic(false)
  private let opened = Mutex<DataDirectory?>(nil)

  init(_ loader: StorageLoader, isWALDamaged: Bool) {
    self.loader = loader
    self.isWALDamaged = isWALDamaged
    layout = loader.configuration.directory
  }

  /// Returns the directory that ``examine()`` opened, to avoid reading the WAL again.
  func takeDirectory() -> DataDirectory? { opened.withLock { $0.take() } }

  func examine() throws -> DirectoryState {
    mayWALRecover.store(isWALDamaged, ordering: .relaxed)
    do {
      let directory = try loader.prepare()
      opened.withLock { $0 = directory }
      return directory.wal.map { .whole(owner: $0.owner, $0.hardState, lastIndex: $0.lastIndex) }
        ?? .empty
    } catch let error as StorageError where error.isLoss {
      return .incomplete(reason: error.description)
    } catch let error as BackendError where error.isLoss && isWALDamaged {
      return .incomplete(reason: error.description)
    } catch let error as WALError where error.isLoss && isWALDamaged {
      return .incomplete(reason: error.description)
    }
  }

  var fingerprint: [String] {
    get throws { try fileStates() + (hasWALRecovered ? ["recovered"] : []) }
  }

  private var hasWALRecovered: Bool {
    guard mayWALRecover.load(ordering: .relaxed) else { return false }
    let condition = FileCondition(walOf: layout, bypassingCache: true)
    if condition == .damaged { mayWALRecover.store(false, ordering: .relaxed) }
    return condition == .intact
  }

  private func fileStates() throws -> [String] {
    let paths = try [(layout.wal, ".wal"), (layout.store, ".lmdb")].flatMap { folder, suffix in
      try Directory.namesIfPresent(folder).filter { $0.hasSuffix(suffix) }.map { "\(folder)/\($0)" }
    }
    return try (paths + [layout.etcdStore]).compactMap { path in
      guard let file = try FileStatus(path) else { return nil }
      // Opening a store may touch its file.
      let modified = path.hasSuffix(".lmdb") ? .zero : file.modified
      return "\(path) \(file.identity) \(file.byteCount) \(modified.components)"
    }
  }

  func readCopy() throws -> DataCopy {
    _ = takeDirectory()
    return try DataCopy(reading: layout)
  }

  var isContradicted: Bool { get throws { try layout.contradiction.exists } }

  var ticket: Ticket? {
    get throws {
      guard try layout.ticket.exists else { return nil }
      // A damaged ticket may have said that a cluster exists.
      var fallback = Ticket()
      fallback.knowsCluster = true
      return try layout.ticket.read() ?? fallback
    }
  }

  func save(_ ticket: Ticket) throws {
    try DurableDirectory.make(layout.path)
    try layout.ticket.write(ticket)
  }

  var retirement: Retirement? { get throws { try layout.retirement.read() } }

  func save(_ retirement: Retirement) throws { try layout.retirement.write(retirement) }

  var hasAttemptsLeft: Bool {
    RepairJournal(layout).hasAttemptsLeft(of: loader.configuration.repairAttemptsPerHour)
  }

  func hasSpace(forStoreOf bytes: Int64) -> Bool {
    let wal = layout.walDirectory == nil ? Int64(WriteAheadLog.Options().segmentBytes) : 0
    return StoreReplacement.hasSpace(forStoreOf: bytes, at: layout.path, reserving: wal)
  }

  func deleteKeptFiles(heldBy witness: HistoryReport) throws {
    try layout.carryOut(.freeSpace(witness.lineage, witness.cluster), log: loader.log)
  }

  func setAside(_ copy: DataCopy, because cause: RejoinCause) throws {
    let kept = try layout.carryOut(.rejoin(copy), log: loader.log)
    loader.log.warn(
      "the member gives up its ID, and joins without its former data", ("reason", cause.reason),
      ("moved-to", kept))
    guard cause.isDamage else { return }
    var journal = RepairJournal(layout)
    journal.addAttempt(succeeded: true)
    try? journal.save(in: layout)
  }
}

extension MemberDirectory {
  var ticket: StateFile<Ticket> { StateFile(path + "/joining") }
  package var retirement: StateFile<Retirement> { StateFile(retirementMark) }

  /// Must be called before Raft starts, in every mode.
  func forgetApplication() throws(SystemCallError) {
    try ticket.remove()
    try retirement.remove()
  }
}
