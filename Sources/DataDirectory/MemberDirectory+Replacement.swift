import ApusBase
public import ApusConfiguration
import Glibc

extension MemberDirectory {
  /// Empties the directory for a new member. The files go to `member.replaced`, and those of a
  /// `--wal-dir` to `replaced` inside it, because it may be a mount point. They take the place of
  /// the files from an earlier replacement. After a crash, calling it again completes the work.
  ///
  /// - Returns: the directories to which files were moved.
  public func moveDataAside() throws -> [String] {
    var moves = [(source: member, target: member + ".replaced")]
    if let walDirectory, Path.exists(walDirectory) {
      let staging = walDirectory + "/replacing"
      for name in try Directory.names(walDirectory)
      where [".wal", ".tmp", ".broken"].contains(where: name.hasSuffix) {
        try DurableDirectory.make(staging)
        try Self.move("\(walDirectory)/\(name)", to: "\(staging)/\(name)")
      }
      moves.insert((staging, walDirectory + "/replaced"), at: 0)
    }
    moves.removeAll { !Path.exists($0.source) }
    for (source, target) in moves {
      try Directory.removeAll(target)
      try Self.move(source, to: target)
    }
    return moves.map(\.target)
  }

  private static func move(_ source: String, to target: String) throws {
    guard rename(source, target) == 0 else {
      throw StorageError("cannot rename \(source) to \(target): \(SystemText.error(errno))")
    }
    try DurableDirectory.syncName(of: target)
    try DurableDirectory.syncName(of: source)
  }
}
