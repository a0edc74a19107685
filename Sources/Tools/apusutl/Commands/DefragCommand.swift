// defrag

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import StoreActor

enum DefragCommand {
  static let spec = CommandSpec(
    "defrag", "", "Returns the free space in a stopped member's store to the file system",
    flags: [
      FlagSpec(
        "data-dir", .string, "", "Required. Data directory of the member"
      ).required
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let directory = call.flags.string("data-dir")
    do throws(CommandFailure) {
      let log = ConsoleLog(console: call.console)
      log.info("defragmenting", ("path", directory))
      let (before, after) = try defragment(
        MemberDirectory(directory), timeout: call.flags.duration("timeout"))
      log.info(
        "finished defragmenting directory", ("path", directory),
        ("size-before", NumberText.size(Int64(before))),
        ("size-after", NumberText.size(Int64(after))))
    } catch {
      throw CommandFailure(
        error.code,
        "Failed to defragment etcd data[\(directory)] (\(error.message ?? ""))",
        notice: error.notice)
    }
  }

  /// - Returns: the size of the store before and after.
  private static func defragment(
    _ layout: MemberDirectory, timeout: Duration
  ) throws(CommandFailure) -> (Int, Int) {
    let member = try StoppedMember(layout, timeout: timeout)
    defer { withExtendedLifetime(member) {} }
    let location = try member.location()
    switch location {
    case .apus(let directory):
      return try CommandFailure.translating {
        let backend = try StoreLocation.open(directory, timeout: timeout, isWritable: true)
        try StoreLoader.finishCompaction(of: backend) { Console.standard.exit(with: $0) }
        let before = backend.sizeBytes
        let bar = ProgressBar("defragmenting \(directory)", total: backend.sizeInUseBytes)
        defer { bar.clear() }
        try backend.beginDefragment()
        while try !backend.continueDefragment(maxBytes: Backend.copySliceBytes) {
          bar.advance(Backend.copySliceBytes)
        }
        try backend.finishDefragment()
        ReceivedStore.removeOvertaken(
          in: layout.snapshots, stored: backend.progress.consistentIndex)
        while try backend.reclaim(maxBytes: .max) == .goesOn {}
        return (before, backend.sizeBytes)
      }
    case .etcd(let file):
      try member.lockDatabase(isExclusive: true)
      let before = location.byteCount
      try rewriteEtcdStore(file, title: "defragmenting")
      return (before, location.byteCount)
    }
  }
}
