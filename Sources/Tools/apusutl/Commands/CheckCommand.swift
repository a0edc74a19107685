// check

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import Glibc
import RaftActor

enum CheckCommand {
  static let spec = CommandSpec(
    "check", "<data-dir>", "Checks the data directory of a stopped member for corruption",
    details: "Reads the whole WAL and database without changing them. If it finds corruption, it "
      + "fails\nand reports where the damage begins and what can be saved.",
    flags: [FlagSpec("wal-dir", .string, "", "the WAL directory (default: inside <data-dir>)")],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("check requires exactly one argument")
    }
    let wal = call.flags.string("wal-dir")
    let directory = MemberDirectory(
      call.positionals[0], walDirectory: wal.isEmpty ? nil : wal)
    let timeout = call.flags.duration("timeout")
    let member = try StoppedMember(directory, timeout: timeout)
    defer { withExtendedLifetime(member) {} }
    let location = try member.location()
    let store = try checkStore(location, named: "store", call)
    let log = checkLog(directory, call)
    let examined = Result { () throws(CommandFailure) in try member.examine(mayRebuild: true) }
    let keepsWayBack = try CommandFailure.translating { try EtcdFiles(directory).areMaintained }
    if let steps = try? examined.get().stepsOfStart(keepsWayBack: keepsWayBack), !steps.isEmpty {
      call.console.print(
        "A start \(keepsWayBack ? "with" : "without") --compatible-with "
          + steps.joined(separator: ", then ") + ".")
    }
    guard store.damage == nil, log.damage == nil else {
      for line in advice(store, at: location, log, directory) { call.console.print(line) }
      throw CommandFailure(CommandFailure.Code.error, "\(directory.path) is damaged")
    }
    if let problem = try examined.get().problemOfMember {
      throw CommandFailure(CommandFailure.Code.error, problem)
    }
    if case .apus = location {
      try CommandFailure.translating { try checkExport(of: examined.get(), call) }
    }
    call.console.print("\(directory.path) is whole")
  }

  /// Apus does not read the database that it keeps for etcd, so nothing else finds damage in it.
  ///
  /// - Throws: only for damage in a file that the member maintains, because any other is a leftover.
  private static func checkExport(of examined: DataDirectory, _ call: Invocation) throws {
    let (file, files) = (examined.layout.etcdStore, EtcdFiles(examined.layout))
    let exists = try FileSystem.exists(file)
    let isUsable = try exists && (!files.hasOtherDatabase || examined.canEtcdStart)
    let isDamaged =
      exists ? try checkStore(.etcd(file), named: "etcd's database", call).damage != nil : false
    guard try isDamaged || files.areMaintained && !isUsable else { return }
    call.console.print(
      "The store and the WAL are whole, but etcd must not start on this directory. To return to "
        + "etcd, first start Apus with --compatible-with, which writes etcd's database again.")
    if isDamaged, try files.areMaintained {
      throw CommandFailure(CommandFailure.Code.error, "\(file) is damaged")
    }
  }

  private static func checkStore(
    _ location: StoreLocation, named name: String, _ call: Invocation
  ) throws(CommandFailure) -> StoreCheck {
    let path = location.path
    let bar = ProgressBar("reading \(path)", total: location.byteCount)
    let store = try StoreCheck(
      location, timeout: call.flags.duration("timeout"), progress: bar.advance)
    bar.clear()
    call.console.print(
      store.damage.map { "\(name) \(path): DAMAGED: \($0)" }
        ?? "\(name) \(path): \(store.recordCount) records, revision \(store.revision), up to "
        + "entry \(store.index)")
    return store
  }

  private static func checkLog(_ directory: MemberDirectory, _ call: Invocation) -> LogCheck {
    let count = (try? WALReader(directory: directory.wal).segments().count) ?? 0
    let bar = ProgressBar("reading \(directory.wal)", total: count)
    let log = LogCheck(directory: directory.wal) { bar.advance(1) }
    bar.clear()
    let range = log.entries.map { "entries \($0.lowerBound) to \($0.upperBound)" } ?? "no entries"
    call.console.print(
      log.damage.map { "log \(directory.wal): DAMAGED: \($0)" }
        ?? "log \(directory.wal): \(count) segments, \(range)")
    if let torn = log.recovered?.tornTail {
      call.console.print(
        "  \(torn.bytes) bytes at offset \(torn.offset) of \(torn.file) were never synced: the next start "
          + "cuts them off, and nothing is lost")
    }
    return log
  }

  /// What can be saved, and how.
  private static func advice(
    _ store: StoreCheck, at location: StoreLocation, _ log: LogCheck, _ directory: MemberDirectory
  ) -> [String] {
    let walFlag = directory.walDirectory.map { " --wal-dir \($0)" } ?? ""
    let folders = "this data directory" + (directory.walDirectory.map { " and \($0)" } ?? "")
    var lines = [
      "If other members are intact: move \(folders) aside and replace the member (member remove, "
        + "member add)."
    ]
    if (try? WriteAheadLog.exists(directory: directory.wal)) == false {
      lines.insert("If the member's WAL is elsewhere: check again with the right --wal-dir.", at: 0)
    }
    if case .etcd(let file) = location {
      lines.append(
        store.damage == nil
          ? "If not: all up to entry \(store.index) (revision \(store.revision)) can be saved with "
            + "\"snapshot restore \(file) --skip-hash-check --data-dir NEW\"."
          : "If not: restore a backup.")
    } else if store.damage == nil {
      lines.append(
        "If not: all up to entry \(store.index) (revision \(store.revision)) can be saved with "
          + "\"snapshot save FILE --data-dir \(directory.path)\(walFlag) --accept-loss\" and "
          + "\"snapshot restore FILE\".")
    } else {
      var line =
        "If not: restore a backup, or save what is readable with "
        + "\"salvage FILE --data-dir \(directory.path)\(walFlag)\"."
      if log.damage == nil, let first = log.entries?.lowerBound {
        line +=
          " The log is whole: \"dump log \(directory.path)\(walFlag)\" prints what was written, "
          + "from entry \(first) on."
      }
      lines.append(line)
    }
    return lines
  }
}
