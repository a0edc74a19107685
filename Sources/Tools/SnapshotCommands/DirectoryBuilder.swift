// Data directories come into being whole, or not at all.

import ApusBase
public import ApusCommandKit
public import ApusConfiguration
import Glibc
import RaftActor

/// Has a member's data directory built beside its place, and puts it there in one step.
///
/// A crash leaves a directory in which no member starts, and which can be built again.
public struct DirectoryBuilder {
  private let target: MemberDirectory
  private let files = PosixFileSystem()
  /// Where things are while they are built.
  private let unfinished: MemberDirectory
  /// The WAL's final place, unless it is inside `member` and arrives with that.
  private let separateWAL: String?

  public init(_ target: MemberDirectory) {
    self.target = target
    let wal = Self.resolved(target.wal)
    let data = Self.resolved(target.path) + "/"
    let isInside = wal.hasPrefix(data)
    unfinished = MemberDirectory(
      target.unfinished,
      walDirectory: isInside
        ? target.unfinished + "/" + wal.dropFirst(data.count) : wal + ".restore")
    separateWAL = wal.hasPrefix(data + "member/") ? nil : wal
  }

  /// The absolute form of a path whose last components may not exist yet.
  public static func resolved(_ path: String) -> String {
    if let real = realpath(path, nil) {
      defer { free(real) }
      return String(cString: real)
    }
    let parent = Path.directory(of: path)
    guard parent != path else { return path }
    switch Path.name(of: path) {
    case "", ".": return resolved(parent)
    case "..": return Path.directory(of: resolved(parent))
    case let name: return Path.join(resolved(parent), name)
    }
  }

  /// Refuses a place where something is already.
  public func checkPlace() throws(CommandFailure) {
    let stranded = strandedWAL
    func isLeftover(_ name: String) -> Bool {
      if name == Path.name(of: target.unfinished) { return true }
      guard let stranded else { return false }
      return "\(stranded)/".hasPrefix("\(Self.resolved(target.path))/\(name)/")
    }
    if files.exists(target.path) {
      let names = try? files.list(target.path)
      guard let names, names.allSatisfy(isLeftover) else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "data-dir \(GoText.quote(target.path)) not empty or could not be read")
      }
    }
    if let wal = target.walDirectory, files.exists(wal), stranded == nil {
      throw CommandFailure(CommandFailure.Code.error, "wal-dir \(GoText.quote(wal)) exists")
    }
  }

  /// Calls `body` with a place of which the directory ``MemberDirectory/member`` exists.
  ///
  /// What `body` makes has to be durable but for the names in that directory. If it throws, nothing is
  /// left.
  public func build(
    _ body: (MemberDirectory) throws(CommandFailure) -> Void
  ) throws(CommandFailure) {
    let isNew = !files.exists(target.path)
    do throws(CommandFailure) {
      try attempt("mkdir", target.path) { () throws(SystemCallError) in
        try files.makeDirectory(target.path)
      }
      try removeUnfinished()
      try attempt("mkdir", unfinished.member) { () throws(SystemCallError) in
        try files.makeDirectory(unfinished.member)
      }
      try body(unfinished)
      try putInPlace()
    } catch {
      try? removeUnfinished()
      if isNew { rmdir(target.path) }
      throw error
    }
  }

  /// The log goes first if it has a place of its own: without a store beside it no member starts.
  private func putInPlace() throws(CommandFailure) {
    if let wal = separateWAL {
      try attempt("write", walRecord) { () throws(SystemCallError) in
        try WholeFile.replace(walRecord, with: Self.digest(ofWAL: unfinished.wal) ?? Bytes())
      }
      try attempt("mkdir", wal) { () throws(SystemCallError) in
        try files.makeDirectory(Path.directory(of: wal))
      }
      try move(unfinished.wal, to: wal)
    }
    try attempt("sync", unfinished.member) { () throws(SystemCallError) in
      try files.syncDirectory(unfinished.member)
    }
    try move(unfinished.member, to: target.member)
    // It is empty, and bothers nobody if it stays.
    try? removeUnfinished()
  }

  private var walRecord: String { target.unfinished + "/wal-digest" }

  /// The WAL that an interrupted build has put in place without its store, if it is unchanged.
  private var strandedWAL: String? {
    guard let wal = separateWAL, files.exists(unfinished.member), !files.exists(unfinished.wal),
      let recorded = try? WholeFile.read(walRecord), recorded == Self.digest(ofWAL: wal)
    else { return nil }
    return wal
  }

  /// The names and checksums of its files; nil if one cannot be read.
  private static func digest(ofWAL wal: String) -> Bytes? {
    try? Directory.names(wal).flatMap { name -> Bytes in
      let checksum = CRC32C.extend(0, try WholeFile.read(wal + "/" + name))
      return Bytes("\(name) \(checksum)\n".utf8)
    }
  }

  private func move(_ path: String, to place: String) throws(CommandFailure) {
    try attempt("rename", path) { () throws(SystemCallError) in try files.move(path, to: place) }
  }

  private func removeUnfinished() throws(CommandFailure) {
    // It leaves its place in one step, because half of it would no longer match the digest.
    if let wal = strandedWAL { try move(wal, to: unfinished.wal) }
    for path in [target.unfinished, unfinished.wal, unfinished.wal + ".tmp"] {
      do throws(SystemCallError) { try Directory.removeAll(path) } catch {
        throw .system(error.call, error.subject, error.errno)
      }
    }
  }

  private func attempt(
    _ operation: String, _ path: String, _ body: () throws(SystemCallError) -> Void
  ) throws(CommandFailure) {
    do throws(SystemCallError) { try body() } catch { throw .system(operation, path, error.errno) }
  }
}
