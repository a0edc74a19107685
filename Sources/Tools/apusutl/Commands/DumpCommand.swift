// dump log, dump store

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusSnapshotCommands
import ApusStorage
import Glibc
import RaftActor
import StoreActor

enum DumpCommand {
  static let spec = CommandSpec(
    "dump", "", "Prints the on-disk data of a stopped member",
    subcommands: [
      CommandSpec(
        "log", "<data-dir>", "Prints the entries of the WAL",
        details:
          "Prints one line per entry with its index, term and operation, or with -w json one "
          + "object.\nAn entry replaces any entries printed earlier with the same or a higher "
          + "index.\nThe contents of user and role requests are omitted.",
        flags: [
          FlagSpec("wal-dir", .string, "", "the WAL directory (default: inside <data-dir>)"),
          FlagSpec("from", .int64, "0", "index of the first entry"),
          FlagSpec("to", .int64, "0", "index of the last entry (default: the end)"),
        ], action: log),
      CommandSpec(
        "store", "<data-dir or snapshot>", "Prints the tables of the database",
        details:
          "Prints one line per entry with its table, key and value, or with -w json one object.",
        flags: [FlagSpec("table", .string, "", "print only this table, for example key or lease")],
        action: store),
    ])

  @Sendable
  private static func log(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("dump log requires exactly one argument")
    }
    let isJSON = try call.wantsJSON(textFormats: [.simple])
    let wal = call.flags.string("wal-dir")
    let directory = MemberDirectory(
      call.positionals[0], walDirectory: wal.isEmpty ? nil : wal)
    let first = UInt64(clamping: call.flags.int64("from"))
    let last = UInt64(clamping: call.flags.int64("to"))
    let range = first...max(first, last == 0 ? .max : last)
    var output = LineOutput(call.console)
    let reader = WALReader(directory: directory.wal)
    do throws(WALError) {
      let end = try reader.forEachEntry { entry in
        guard range.contains(entry.index) else { return }
        let line = EntryLine(entry: entry)
        output.line(isJSON ? line.json : line.text)
      }
      output.flush()
      // The end of a log may be torn; anything else is damage, and this says so.
      if end != nil { _ = try reader.recover() }
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
  }

  @Sendable
  private static func store(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("dump store requires exactly one argument")
    }
    let isJSON = try call.wantsJSON(textFormats: [.simple])
    let wanted = call.flags.string("table")
    let tables = BackendBucket.allCases.filter { wanted.isEmpty || "\($0.name)" == wanted }
    guard !tables.isEmpty else {
      let names = BackendBucket.allCases.map { "\($0.name)" }.joined(separator: ", ")
      throw .badArguments("there is no table \(GoText.quote(wanted)); the tables are \(names)")
    }
    var output = LineOutput(call.console)
    let timeout = call.flags.duration("timeout")
    let (location, lock) = try StoppedMember.store(at: call.positionals[0], timeout: timeout)
    defer { withExtendedLifetime(lock) {} }
    var losses = 0
    func print(
      _ table: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) {
      let line = RecordLine(table: table, key: key, value: value)
      output.line(isJSON ? line.json : line.text)
    }
    func report(_ loss: StoreLoss) {
      losses += 1
      call.console.printError(loss.line)
    }
    defer { output.flush() }
    do throws(BackendError) {
      if case .apus(let directory) = location {
        try StoreLocation.readable(directory, timeout: timeout).scan(tables, lost: report, print)
      } else {
        try location.scan(tables, timeout: timeout, print)
      }
    } catch {
      throw CommandFailure(error)
    }
    guard losses == 0 else {
      throw CommandFailure(
        CommandFailure.Code.error, "\(location.path) is damaged; everything readable was printed")
    }
  }
}

/// Many lines, written in large pieces.
private struct LineOutput {
  private static let pieceBytes = 1 << 16
  private let console: Console
  private var bytes: Bytes = []

  init(_ console: Console) { self.console = console }

  mutating func line(_ text: String) {
    bytes += Bytes(line: text)
    if bytes.count >= Self.pieceBytes { flush() }
  }

  mutating func flush() {
    if !bytes.isEmpty { console.write(bytes) }
    bytes.removeAll(keepingCapacity: true)
  }
}
