// Data directories come into being whole, or not at all.

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusMember
import ApusSnapshotCommands
import Glibc
import RaftActor

/// Has a member's data directory built beside its place, and puts it there in one step.
///
/// A crash leaves a directory in which no member starts, and which can be built again.
struct DirectoryBuilder {
  let target: MemberDirectory
  private let files = PosixFileSystem()

  init(_ target: MemberDirectory) { self.target = target }

  /// Where things are while they are built.
  private var unfinished: MemberDirectory {
    MemberDirectory(
      target.unfinished, walDirectory: target.walDirectory.map { $0 + ".restore" })
  }

  /// Refuses a place where something is already.
  func checkPlace() throws(CommandFailure) {
    let leftover = target.unfinished.dropFirst(target.path.count + 1)
    if files.exists(target.path) {
      let names = try? files.list(target.path)
      guard let names, names.allSatisfy({ $0 == leftover }) else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "data-dir \(GoText.quote(target.path)) not empty or could not be read")
      }
    }
    if let wal = target.walDirectory, files.exists(wal) {
      throw CommandFailure(CommandFailure.Code.error, "wal-dir \(GoText.quote(wal)) exists")
    }
  }

  /// Calls `body` with a place of which the directory ``MemberDirectory/member`` exists.
  ///
  /// What `body` makes has to be durable but for the names in that directory. If it throws, nothing is
  /// left.
  func build(
    _ body: (MemberDirectory) throws(CommandFailure) -> Void
  ) throws(CommandFailure) {
    let isNew = !files.exists(target.path)
    do throws(CommandFailure) {
      try attempt("mkdir", target.path) { () throws(SystemError) in
        try files.makeDirectory(target.path)
      }
      try removeUnfinished()
      try attempt("mkdir", unfinished.member) { () throws(SystemError) in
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
    if let wal = target.walDirectory { try move(unfinished.wal, to: wal) }
    try attempt("sync", unfinished.member) { () throws(SystemError) in
      try files.syncDirectory(unfinished.member)
    }
    try move(unfinished.member, to: target.member)
    // It is empty, and bothers nobody if it stays.
    try? removeUnfinished()
  }

  private func move(_ path: String, to place: String) throws(CommandFailure) {
    try attempt("rename", path) { () throws(SystemError) in try files.move(path, to: place) }
  }

  private func removeUnfinished() throws(CommandFailure) {
    for path in [target.unfinished, unfinished.wal, unfinished.wal + ".tmp"] {
      do throws(PathError) { try Directory.removeAll(path) } catch {
        throw .system(error.call, error.path, error.errno)
      }
    }
  }

  private func attempt(
    _ operation: String, _ path: String, _ body: () throws(SystemError) -> Void
  ) throws(CommandFailure) {
    do throws(SystemError) { try body() } catch { throw .system(operation, path, error.code) }
  }
}
