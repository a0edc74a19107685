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
    (describedStems + obsoleteStems + [snapshotStem, walStaging]).flatMap(Self.directories)
  }

  var described: [String: DataCopy] {
    describedStems.flatMap(Self.directories).reduce(into: [:]) {
      $0[$1] = Self.description(in: $1).read()
    }
  }

  /// Whether there are some that a rejoin moves along, or those of an interrupted one.
  var areInsideMember: Bool {
    Path.exists(walStaging) || !(obsoleteStems + [storeStem]).flatMap(Self.directories).isEmpty
  }

  /// Saves a running store as a snapshot file, because a leader that cannot prove that it holds the
  /// same writes is about to replace it. Blocks.
  ///
  /// - Returns: the path of the file.
  /// - Throws: if the copy would exceed the limits on space.
  public func keepSnapshot(of backend: Backend, before snapshot: LogIndex) throws -> String {
    let stem = snapshotStem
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
    let (temporary, target) = (layout.snapshots + "/tmp-kept", Self.freeName(stem))
    defer { unlink(temporary) }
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
  private static func directories(of stem: String) -> [String] {
    let name = stem.split(separator: "/").last ?? ""
    return ((try? Directory.names(Path.directory(of: stem))) ?? [])
      .filter { $0.hasPrefix(name) }.map { $0.dropFirst(name.count) }
      .filter { $0.isEmpty || $0.hasPrefix("-") && UInt8($0.dropFirst()) != nil }
      .map { stem + $0 }
  }

  static func freeName(_ stem: String) -> String { stem + freeSuffix(of: [stem]) }

  static func freeSuffix(of stems: [String]) -> String {
    var (suffix, number) = ("", 1)
    while stems.contains(where: { Path.exists($0 + suffix) }) {
      number += 1
      suffix = "-\(number)"
    }
    return suffix
  }
}
