import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import RaftActor
import StoreActor

/// The store that a command works on.
///
/// While this object lives, etcd waits before it opens the database of the named data directory, so
/// it can neither change that file nor supersede the store of Apus. It waits on the file that it has
/// found, even if the command replaces it (`Open` in bbolt's db.go).
///
/// A timeout of zero waits without limit.
final class ChosenStore {
  let location: StoreLocation
  private let wal: String?
  private var lock: EtcdStoreLock?

  /// - Parameter path: a data directory, the directory or file of a store in one, or a snapshot.
  static func at(_ path: String, timeout: Duration) throws(CommandFailure) -> ChosenStore {
    try requireFile(path)
    if (try? PosixFileSystem().list(path)) != nil {
      return Backend.exists(directory: path)
        ? ChosenStore(.apus(path)) : try of(MemberDirectory(path), timeout: timeout)
    }
    let parent = Path.directory(of: path)
    if path.hasSuffix(".lmdb"), Backend.exists(directory: parent) {
      return ChosenStore(.apus(parent))
    }
    let member = MemberDirectory(Path.directory(of: Path.directory(of: parent)))
    let wal = member.etcdStore == path ? member.wal : nil
    let lock = try CommandFailure.translating {
      try EtcdStoreLock(path, isExclusive: false, wal: wal, timeout: timeout)
    }
    return ChosenStore(.etcd(path), wal: wal, lock: lock)
  }

  /// The store that holds a member's current data.
  static func of(_ member: MemberDirectory, timeout: Duration) throws(CommandFailure) -> ChosenStore
  {
    let lock: EtcdStoreLock
    do throws(StorageError) {
      lock = try EtcdStoreLock(
        member.etcdStore, isExclusive: false, wal: member.wal, timeout: timeout)
    } catch {
      // This is checked afterwards, because a running member of Apus may delete etcd's database.
      if Backend.exists(directory: member.store), !Path.exists(member.etcdStore) {
        return ChosenStore(.apus(member.store))
      }
      try requireFile(member.etcdStore)
      throw CommandFailure(CommandFailure.Code.error, "\(error)")
    }
    let isOurs = Backend.exists(directory: member.store) && !isEtcdsNewer(member)
    return ChosenStore(
      isOurs ? .apus(member.store) : .etcd(member.etcdStore), wal: member.wal, lock: lock)
  }

  private init(_ location: StoreLocation, wal: String? = nil, lock: EtcdStoreLock? = nil) {
    (self.location, self.wal, self.lock) = (location, wal, lock)
  }

  /// Keeps readers out of etcd's database too, so that it can be replaced. The choice needs a shared
  /// lock, because examining the directory takes another one.
  func lockExclusively(timeout: Duration) throws(CommandFailure) {
    lock = nil
    lock = try CommandFailure.translating {
      try EtcdStoreLock(location.path, isExclusive: true, wal: wal, timeout: timeout)
    }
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
      let store = try StoreLocation.open(member.store, timeout: noWait, isCopy: true)
      return verdict ?? (continued.index > store.progress.consistentIndex)
    } catch {
      if case .directoryInUse = error { return false }
      return verdict ?? continued.hasNewEntries
    }
  }
}
