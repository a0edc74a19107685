// hashkv

import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import Glibc
import StoreActor

enum HashKVCommand {
  static let spec = CommandSpec(
    "hashkv", "<filename>", "Prints the hash of the stored keys and their history",
    details: "The argument is a snapshot file or the data directory of a stopped member.",
    flags: [
      FlagSpec("rev", .int64, "0", "hash the history up to this revision; 0 means all of it")
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw CommandFailure(
        CommandFailure.Code.error, "accepts 1 arg(s), received \(call.positionals.count)")
    }
    let format = try call.outputFormat()
    let result = try hash(call)
    try FileReport([
      .init(column: "hash", field: "Hash", json: "hash", result.hash),
      .init(
        column: "hash revision", field: "Hash revision", json: "hashRevision", result.revision),
      .init(
        column: "compact revision", field: "Compact revision", json: "compactRevision",
        result.compactRevision),
    ]).print(format, to: call.console)
  }

  private static func hash(_ call: Invocation) throws(CommandFailure) -> KeyValueHash {
    let revision = call.flags.int64("rev")
    let console = call.console
    let failed: @Sendable (BackendError) -> Never = { error in
      console.printFailure("\(error)")
      exit(CommandFailure.Code.error)
    }
    let timeout = call.flags.duration("timeout")
    let (location, lock) = try StoppedMember.store(at: call.positionals[0], timeout: timeout)
    defer { withExtendedLifetime(lock) {} }
    do {
      switch location {
      case .apus(let directory):
        let bar = ProgressBar("reading \(directory)", total: location.byteCount)
        defer { bar.clear() }
        let backend = try StoreLocation.open(directory, timeout: timeout, progress: bar.advance)
        return try StoreLoader.keyValues(backend: backend, failed: failed).hashKV(revision)
      case .etcd(let file):
        // Once for the keys, once for their records.
        let bar = ProgressBar("reading \(file)", total: 2 * SnapshotFile.bytesToRead(of: file))
        defer { bar.clear() }
        return try StoreLoader.keyValues(bolt: file, progress: bar.advance, failed: failed)
          .hashKV(revision)
      }
    } catch let error as CommandFailure {
      throw error
    } catch let error as BackendError {
      throw CommandFailure(error)
    } catch let error as KVError {
      throw CommandFailure(CommandFailure.Code.error, error.text)
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "\(error)")
    }
  }
}

extension KVError {
  /// etcd's words.
  fileprivate var text: String {
    switch self {
    case .compacted: "mvcc: required revision has been compacted"
    case .futureRevision: "mvcc: required revision is a future revision"
    default: "\(self)"
    }
  }
}
