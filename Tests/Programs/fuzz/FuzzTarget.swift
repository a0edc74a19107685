import ApusBase
import ApusSimulation
import Glibc

/// Code that reads bytes it cannot trust.
///
/// An input may be refused; it may not end the process, take long, or take much memory.
protocol FuzzTarget {
  static var name: String { get }
  /// Good inputs, from which others are made.
  static var corpus: [Bytes] { get }
  /// A seeded run divides its number of inputs by this, so that all targets take about as long.
  static var cost: UInt64 { get }

  init()

  /// Reads one input.
  mutating func read(_ input: Bytes, _ random: inout SeededGenerator)

  /// Removes what the target has put on the disk outside its ``folder``.
  static func cleanUp()
}

extension FuzzTarget {
  static var cost: UInt64 { 1 }
  static func cleanUp() {}

  /// A folder for the target's files.
  static var folder: String { scratchFolder }

  /// It is not called if an input has ended the process.
  static func removeFiles() {
    cleanUp()
    try? Directory.removeAll(folder)
  }

  /// Prepares a good input, which must succeed.
  static func prepared<Value>(_ make: () throws -> Value) -> Value {
    do { return try make() } catch { preconditionFailure("\(error)") }
  }
}

private let scratchFolder: String = {
  let path = ScratchPlace.path + "/apus-fuzz-\(getpid())"
  mkdir(path, 0o700)
  return path
}()

enum FuzzTargets {
  static var all: [any FuzzTarget.Type] {
    [
      WALTarget.self, PeerStreamTarget.self, HTTP2Target.self, HTTP1Target.self,
      RequestTarget.self, ConfigurationTarget.self, SnapshotTarget.self, StoreTarget.self,
      RoutesTarget.self, JudgementTarget.self, ClusterFileTarget.self, ArchiveTarget.self,
      ArchiveFileTarget.self,
    ]
  }
}
