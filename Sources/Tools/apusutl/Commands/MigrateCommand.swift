// migrate

import ApusBase
import ApusCommandKit
import ApusCompatibility
import ApusConfiguration
import ApusSnapshotCommands
import Glibc

enum MigrateCommand {
  static let spec = CommandSpec(
    "migrate", "",
    "Prepares an etcd data directory for another etcd release",
    details: """
      Migrates the data directory of a stopped etcd member to another etcd release.

      An Apus member needs no migration. Use "export" to convert its data directory for etcd.
      """,
    flags: [
      FlagSpec("data-dir", .string, "", "data directory of the stopped etcd member").required,
      FlagSpec(
        "target-version", .string, "",
        "release to prepare for, such as 3.6; at least 3.5"
      ).required,
      .toggle(
        "force",
        "set the version even if the migration fails, which may leave the data unusable"),
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let target = try target(call.flags.string("target-version"))
    let directory = MemberDirectory(call.flags.string("data-dir"))
    let log = ConsoleLog(console: call.console)
    let timeout = call.flags.duration("timeout")
    let member = try StoppedMember(directory, timeout: timeout)
    defer { withExtendedLifetime(member) {} }
    switch try member.location() {
    case .apus:
      guard target == .ownVersion else {
        throw CommandFailure(
          CommandFailure.Code.error,
          "\(directory.path) is a member of Apus: \"export --data-dir \(directory.path) --output-dir NEW\" "
            + "makes a data directory for etcd \(Release.oldestSupported.minorText) to "
            + Release.own.minorText)
      }
      log.info("storage version up-to-date", ("storage-version", target.minorText))
    case .etcd(let file):
      try member.lockDatabase(isExclusive: true)
      let migration = StorageMigration(
        directory: directory, file: file, target: target, isForced: call.flags.bool("force"),
        log: log)
      try migration.run()
    }
  }

  private static func target(_ text: String) throws(CommandFailure) -> Release {
    let parts = text.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 2 else {
      throw .badArguments(
        "wrong target version format, expected \"X.Y\", got \(GoText.quote(text))")
    }
    let version: Release
    do throws(GoNumberError) {
      version = try Release(
        Int(GoNumber.int64(parts[0], base: 10)), Int(GoNumber.int64(parts[1], base: 10)))
    } catch {
      throw .badArguments("failed to parse target version: \(error.description)")
    }
    guard version >= .oldestWayBack else {
      throw .badArguments(
        "target version \"\(version.minorText)\" not supported. Minimal "
          + Release.oldestWayBack.minorText.goQuoted)
    }
    return version
  }
}
