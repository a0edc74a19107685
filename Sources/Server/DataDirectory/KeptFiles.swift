public import ApusBase
public import ApusConfiguration
public import ApusObservability
public import ApusStorage
import Glibc
public import RaftActor

/// The files that repairs and rejoins have set aside.
///
/// Nothing overwrites them. A directory holds a description of its content, and is deleted only when
/// that proves it redundant. One without a description stays until an operator removes it.
public struct KeptFiles: Sendable {
  /// An etcd leader never gives a proof, so its snapshots must not fill the disk with copies.
  private static let snapshotsMax = 2

  private let layout: MemberDirectory

  public init(_ layout: MemberDirectory) { self.layout = layout }

  private var memberStem: String { layout.member + ".replaced" }
  private var walStem: String? { layout.walDirectory.map { $0 + "/replaced" } }
  private var storeStem: String { layout.store + "/damaged" }

  private static func description(in directory: String) -> StateFile<DataCopy> {
    StateFile(directory + "/contents.json")
  }

  // MARK: - Setting aside

  /// Leaves a blank store.
  ///
  /// - Parameter copy: nil if the files must never be deleted automatically.
  /// - Parameter database: an export of the store, which is kept for as long as the store.
  /// - Returns: the directory that holds them now.
  func setStoreAside(_ copy: DataCopy?, with database: String? = nil) throws -> String {
    let target = storeStem + Self.freeSuffix(of: [storeStem])
    try Backend.setAside(directory: layout.store, into: target)
    // If the store is on another file system, the database is safe where it is.
    if let database { try? Self.move(database, to: target + "/db") }
    if let copy { try? Self.description(in: target).write(copy) }
    return target
  }

  /// Empties the directory for a new member. The files of a `--wal-dir` stay inside it, because it may
  /// be a mount point. After a crash, calling it again completes the work.
  ///
  /// - Returns: the directories that hold the files now.
  public func setMemberAside(_ copy: DataCopy) throws -> [String] {
    let suffix = Self.freeSuffix(of: [memberStem, walStem].compactMap { $0 })
    // `copy` describes neither the files of earlier repairs nor those of an interrupted call.
    var isDescribed = !hasDamagedStores && !hasObsoleteFiles
    var moves = [(source: layout.member, target: memberStem + suffix)]
    // Spare segments are empty, and their space is what the new WAL needs.
    for name in (try? Directory.names(layout.wal)) ?? []
    where name.hasSuffix(".tmp") && Int(name.dropLast(4)) != nil {
      try Directory.removeAll("\(layout.wal)/\(name)")
    }
    if let walStem, Path.exists(layout.wal) {
      let staging = layout.wal + "/replacing"
      if Path.exists(staging) {
        try Self.move(staging, to: staging + Self.freeSuffix(of: [staging]))
        isDescribed = false
      }
      for name in try Directory.names(layout.wal)
      where [".wal", ".tmp", ".broken"].contains(where: name.hasSuffix) {
        try DurableDirectory.make(staging)
        try Self.move("\(layout.wal)/\(name)", to: "\(staging)/\(name)")
      }
      moves.insert((staging, walStem + suffix), at: 0)
    }
    moves.removeAll { !Path.exists($0.source) }
    for (source, target) in moves { try Self.move(source, to: target) }
    guard isDescribed else { return moves.map(\.target) }
    for (_, target) in moves {
      if copy.holdsWrites {
        try? Self.description(in: target).write(copy)
      } else {
        try Directory.removeAll(target)
      }
    }
    return moves.map(\.target).filter(Path.exists)
  }

  /// Saves a running store as a snapshot file, because a leader that cannot prove that it holds the
  /// same writes is about to replace it. Blocks.
  ///
  /// - Returns: the path of the file.
  /// - Throws: if the copy would exceed the limits on space.
  public func keepSnapshot(of backend: Backend, before snapshot: LogIndex) throws -> String {
    let stem = layout.path + "/store.replaced"
    guard Self.directories(of: stem).count < Self.snapshotsMax else {
      throw StorageError("\(Self.snapshotsMax) earlier stores are kept already, as \(stem)*")
    }
    // The new store and the WAL must still fit afterwards.
    var incoming = stat()
    stat(layout.receivedSnapshot(snapshot), &incoming)
    guard
      StoreReplacement.hasSpace(
        forStoreOf: Int64(backend.sizeInUseBytes), at: layout.path,
        reserving: Int64(incoming.st_size) + 2 * Int64(WriteAheadLog.Options().segmentBytes))
    else { throw StorageError("the disk has too little free space") }
    // A start removes the temporary file.
    let (temporary, target) = (layout.snapshots + "/tmp-kept", stem + Self.freeSuffix(of: [stem]))
    defer { unlink(temporary) }
    _ = try SnapshotFile.export(from: try backend.makeReadView(), to: temporary)
    try SnapshotFile.appendHash(to: temporary)
    try Self.move(temporary, to: target)
    return target
  }

  var hasDamagedStores: Bool { !Self.directories(of: storeStem).isEmpty }

  private var hasObsoleteFiles: Bool {
    [layout.store, layout.etcdStore].contains { !Self.directories(of: $0 + ".obsolete").isEmpty }
  }

  /// Renames a file or directory to the first free name of `path.obsolete`, `path.obsolete-2`, and so on.
  static func markObsolete(_ path: String) throws -> String {
    let target = path + ".obsolete" + freeSuffix(of: [path + ".obsolete"])
    try move(path, to: target)
    return target
  }

  /// Must be called before a member runs. An operator may have moved its files back from a kept
  /// directory, and their description is about to become wrong.
  func forgetDescriptionsInUse() throws {
    for directory in [layout.member, layout.wal, layout.store] {
      try Self.description(in: directory).remove()
    }
  }

  // MARK: - Deleting

  /// The directories whose content a member with this history provably holds.
  public func redundant(beside lineage: Lineage, of cluster: ClusterID) -> [String] {
    [memberStem, walStem, storeStem].compactMap { $0 }.flatMap(Self.directories)
      .filter { Self.description(in: $0).read()?.isRedundant(beside: lineage, of: cluster) == true }
  }

  public func deleteRedundant(beside lineage: Lineage, of cluster: ClusterID, log: EtcdLogger)
    throws
  {
    for directory in redundant(beside: lineage, of: cluster) {
      try Directory.removeAll(directory)
      log.info(
        "deleted the files of an earlier repair, because the cluster holds all their writes",
        ("path", directory))
    }
  }

  // MARK: - Names

  /// `stem`, `stem-2` and so on. A directory that an operator has given another name is left alone.
  private static func directories(of stem: String) -> [String] {
    let name = stem.split(separator: "/").last ?? ""
    return ((try? Directory.names(Path.directory(of: stem))) ?? [])
      .filter { $0.hasPrefix(name) }.map { $0.dropFirst(name.count) }
      .filter { $0.isEmpty || $0.hasPrefix("-") && UInt8($0.dropFirst()) != nil }
      .map { stem + $0 }
  }

  private static func freeSuffix(of stems: [String]) -> String {
    var (suffix, number) = ("", 1)
    while stems.contains(where: { Path.exists($0 + suffix) }) {
      number += 1
      suffix = "-\(number)"
    }
    return suffix
  }

  private static func move(_ source: String, to target: String) throws {
    guard rename(source, target) == 0 else {
      throw StorageError("cannot rename \(source) to \(target): \(SystemText.error(errno))")
    }
    try DurableDirectory.syncName(of: target)
    try DurableDirectory.syncName(of: source)
  }
}
