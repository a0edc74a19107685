// salvage

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusSnapshotCommands
import ApusStorage
import StoreActor

enum SalvageCommand {
  static let spec = CommandSpec(
    "salvage", "<filename> --data-dir {dir}",
    "Saves everything that is readable in a damaged member as a snapshot",
    details:
      "Reads the store of a stopped member past any damage, adds the committed entries of its\n"
      + "WAL, and lists what cannot be read. A key whose value is lost is deleted in the\n"
      + "snapshot. The data directory is not changed. Use the file with snapshot restore.",
    flags: [
      FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required,
      FlagSpec("wal-dir", .string, "", "Its WAL directory (default: inside --data-dir)"),
    ],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("salvage requires exactly one argument")
    }
    let (path, console) = (call.positionals[0], call.console)
    let layout = MemberDirectory(
      call.flags.string("data-dir"), walDirectory: call.flags.string("wal-dir"))
    let timeout = call.flags.duration("timeout")
    let chosen = try ChosenStore.of(layout, timeout: timeout)
    defer { withExtendedLifetime(chosen) {} }
    guard case .apus(let store) = chosen.location else {
      var message = "\(layout.path) holds a store of etcd, which salvage cannot read"
      if Backend.exists(directory: layout.store) {
        message +=
          ". It supersedes the store of Apus, so examine it with \"check \(layout.path)\". To "
          + "salvage the store of Apus instead, move \(layout.etcdStore) aside"
      }
      throw CommandFailure(CommandFailure.Code.error, message)
    }
    let scratch = path + ".store.part"
    try? Directory.removeAll(scratch)
    defer { try? Directory.removeAll(scratch) }
    var (values, others) = (0, 0)
    try CommandFailure.translating {
      let damaged = try StoreLocation.readable(store, timeout: timeout)
      let backend = try Backend.salvage(damaged, into: scratch) { loss in
        if case .value = loss { values += 1 } else { others += 1 }
        console.print(loss.line)
      }
      // Without the index of the last applied entry, entries would be applied twice.
      let isPositionLost =
        try backend.progress.consistentIndex == 0 && backend.makeReadView().lastRevision() != nil
      if isPositionLost { console.print("lost: the store's position in the WAL, and so the WAL") }
      try OfflineSnapshot(
        backend: backend, walDirectory: isPositionLost ? nil : layout.wal, console: console
      ).save(to: path)
    }
    if others > 0 {
      console.print(
        "Where records are lost, unknown keys may be missing, have an earlier value, or exist "
          + "although they were deleted. Check leases, users and roles too.")
    }
    console.print(
      "Snapshot saved at \(path); lost values: \(values), other damaged places: \(others)")
  }
}
