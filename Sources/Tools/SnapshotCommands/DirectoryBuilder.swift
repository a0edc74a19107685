// Data directories come into being whole, or not at all.

import ApusBase
public import ApusCommandKit
public import ApusConfiguration
import Glibc

/// Builds a member's data directory under a temporary name, and then renames it.
///
/// A crash leaves a directory in which no member starts, and which can be built again.
public struct DirectoryBuilder {
  private let target: MemberDirectory
  /// Where things are while they are built.
  private let unfinished: MemberDirectory
  /// The WAL's final place, unless it is inside `member` and arrives with that.
  private let separateWAL: String?

  public init(_ target: MemberDirectory) throws(CommandFailure) {
    self.target = target
    let wal = try Self.resolved(target.wal)
    let data = try Self.resolved(target.path) + "/"
    let isInside = wal.hasPrefix(data)
    unfinished = MemberDirectory(
      target.unfinished,
      walDirectory: isInside
        ? target.unfinished + "/" + wal.dropFirst(data.count) : wal + ".restore")
    separateWAL = wal.hasPrefix(data + "member/") ? nil : wal
  }

  /// ``FileSystem/resolved(_:)`` for a command.
  public static func resolved(_ path: String) throws(CommandFailure) -> String {
    try CommandFailure.translating { try FileSystem.resolved(path) }
  }

  /// Refuses a place where something is already.
  public func checkPlace() throws(CommandFailure) {
    try CommandFailure.translating {
      let (stranded, data) = try (strandedWAL(), FileSystem.resolved(target.path))
      func isLeftover(_ name: String) -> Bool {
        name == Path.name(of: target.unfinished)
          || stranded.map { "\($0)/".hasPrefix("\(data)/\(name)/") } == true
      }
      if try FileSystem.exists(data), (try? Directory.names(data).allSatisfy(isLeftover)) != true {
        throw CommandFailure(
          CommandFailure.Code.error,
          "data-dir \(GoText.quote(target.path)) not empty or could not be read")
      }
      if let wal = target.walDirectory, try FileSystem.exists(wal), stranded == nil {
        throw CommandFailure(CommandFailure.Code.error, "wal-dir \(GoText.quote(wal)) exists")
      }
    }
  }

  /// Calls `body` with a place of which the directory ``MemberDirectory/member`` exists.
  ///
  /// What `body` makes has to be durable but for the names in that directory. If it throws, nothing is
  /// left.
  public func build(_ body: (MemberDirectory) throws -> Void) throws(CommandFailure) {
    try CommandFailure.translating {
      let isNew = try !FileSystem.exists(target.path)
      do {
        try DurableDirectory.make(target.path)
        try removeUnfinished()
        try DurableDirectory.make(unfinished.member)
        try body(unfinished)
        try putInPlace()
      } catch {
        try? removeUnfinished()
        if isNew { Directory.removeIfEmpty(target.path) }
        throw error
      }
    }
  }

  /// The log goes first if it has a place of its own: without a store beside it no member starts.
  private func putInPlace() throws {
    if let wal = separateWAL {
      try WholeFile.replace(walRecord, with: Self.digest(ofWAL: unfinished.wal))
      try DurableDirectory.make(Path.directory(of: wal))
      try DurableDirectory.rename(unfinished.wal, to: wal)
    }
    try DurableDirectory.sync(unfinished.member)
    try DurableDirectory.rename(unfinished.member, to: target.member)
    // It is empty, and bothers nobody if it stays.
    try? removeUnfinished()
  }

  private var walRecord: String { target.unfinished + "/wal-digest" }

  /// The WAL that an interrupted build has put in place without its store, if it is unchanged.
  private func strandedWAL() throws -> String? {
    guard let wal = separateWAL, try FileSystem.exists(unfinished.member),
      try !FileSystem.exists(unfinished.wal), let recorded = try WholeFile.readIfPresent(walRecord)
    else { return nil }
    return try recorded == Self.digest(ofWAL: wal) ? wal : nil
  }

  /// The names and checksums of its files.
  private static func digest(ofWAL wal: String) throws -> Bytes {
    try Directory.namesIfPresent(wal).flatMap { name -> Bytes in
      let checksum = CRC32C.extend(0, try WholeFile.read(wal + "/" + name))
      return Bytes("\(name) \(checksum)\n".utf8)
    }
  }

  private func removeUnfinished() throws {
    // It leaves its place in one step, because half of it would no longer match the digest.
    if let wal = try strandedWAL() { try DurableDirectory.rename(wal, to: unfinished.wal) }
    for path in [target.unfinished, unfinished.wal, unfinished.wal + ".tmp"] {
      try Directory.removeAll(path)
    }
  }
}
