public import ApusBase
public import ApusConfiguration
public import ApusStorage
import Glibc
import RaftActor

/// The files that starts, repairs and rejoins have set aside.
///
/// Nothing overwrites them. A directory holds a description of its content, and is deleted only when
/// that proves it redundant. One without a description stays until an operator removes it.
public struct KeptFiles: Sendable {
  /// An etcd leader never gives a proof, so its snapshots must not fill the disk with copies.
  private static let snapshotsMax = 2
  static let obsoleteSuffix = ".obsolete"

  private let layout: MemberDirectory

  public init(_ layout: MemberDirectory) { self.layout = layout }

  var memberStem: String { layout.member + ".replaced" }
  var walStaging: String { layout.wal + "/replacing" }
  var walStem: String? { layout.walDirectory.map { $0 + "/replaced" } }
  var storeStem: String { layout.store + "/damaged" }
  private var snapshotStem: String { layout.path + "/store.replaced" }
  private var obsoleteStems: [String] {
    [layout.store, layout.etcdStore].map { $0 + Self.obsoleteSuffix }
  }
  private var describedStems: [String] { [memberStem, walStem, storeStem].compactMap { $0 } }

  static func description(in directory: String) -> StateFile<DataCopy> {
    StateFile(directory + "/contents.json")
  }

  public var paths: [String] {
    (describedStems + obsoleteStems + [snapshotStem, walStaging])
      .flatMap { (try? Self.directories(of: $0)) ?? [] }
  }

  /// One that cannot be read now is left out, and so is not deleted.
  var described: [String: DataCopy] {
    describedStems.flatMap { (try? Self.directories(of: $0)) ?? [] }.reduce(into: [:]) {
      $0[$1] = try? Self.description(in: $1).read()
    }
  }

  /// Whether there may be some that a rejoin moves along, or those of an interrupted one.
  var areInsideMember: Bool {
    (try? FileSystem.exists(walStaging)) != false
      || (try? (obsoleteStems + [storeStem]).flatMap(Self.directories)) != []
  }

  /// Saves a running store as a snapshot file, because a leader that cannot prove that it holds the
  /// same writes is about to replace it. Blocks.
  ///
  /// - Returns: the path of the file.
  /// - Throws: if the copy would exceed the limits on space.
  public func keepSnapshot(of backend: Backend, before snapshot: LogIndex) throws -> String {
    let stem = snapshotStem
    guard try Self.directories(of: stem).count < Self.snapshotsMax else {
      throw StorageError("\(Self.snapshotsMax) earlier stores are kept already, as \(stem)*")
    }
    // The new store and the WAL must still fit afterwards.
    let incoming = try FileStatus(layout.receivedSnapshot(snapshot))?.byteCount ?? 0
    guard
      StoreReplacement.hasSpace(
        forStoreOf: Int64(backend.sizeInUseBytes), at: layout.path,
        reserving: Int64(incoming) + 2 * Int64(WriteAheadLog.Options().segmentBytes))
    else { throw StorageError("the disk has too little free space") }
    // A start removes the temporary file.
    let (temporary, target) = (layout.snapshots + "/tmp-kept", try Self.freeName(stem))
    defer { try? FileSystem.remove(temporary) }
    _ = try SnapshotFile.export(from: try backend.makeReadView(), to: temporary)
    try SnapshotFile.appendHash(to: temporary)
    try DurableDirectory.rename(temporary, to: target)
    return target
  }

  /// Must be called before a member runs. An operator may have moved its files back from a kept
  /// directory, and their description is about to become wrong.
  func forgetDescriptionsInUse() throws {
    for directory in [layout.member, layout.wal, layout.store] {
      try Self.description(in: directory).remove()
    }
  }

  /// `stem`, `stem-2` and so on. A directory that an operator has given another name is left alone.
  private static func directories(of stem: String) throws -> [String] {
    let name = stem.split(separator: "/").last ?? ""
    return try Directory.namesIfPresent(Path.directory(of: stem))
      .filter { $0.hasPrefix(name) }.map { $0.dropFirst(name.count) }
      .filter { $0.isEmpty || $0.hasPrefix("-") && UInt8($0.dropFirst()) != nil }
      .map { stem + $0 }
  }

  static func freeName(_ stem: String) throws -> String { try stem + freeSuffix(of: [stem]) }

  static func freeSuffix(of stems: [String]) throws -> String {
    var (suffix, number) = ("", 1)
    while try stems.contains(where: { try FileSystem.isNameTaken($0 + suffix) }) {
      number += 1
      suffix = "-\(number)"
    }
    return suffix
  }
}
