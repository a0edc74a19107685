// salvage

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import StoreActor

enum SalvageCommand {
  static let spec = CommandSpec(
    "salvage", "<filename> --data-dir {dir}",
    "Saves everything that is readable in a damaged member as a snapshot",
    details:
      "Reads the store of a stopped member past any damage, adds the entries of its\n"
      + "WAL, and lists what cannot be read. It fills gaps from the member's export for etcd.\n"
      + "A key whose value is still lost is deleted in the snapshot. The data directory is not\n"
      + "changed. Use the file with snapshot restore.",
    flags: [
      FlagSpec("data-dir", .string, "", "Required. Data directory of the member").required,
      FlagSpec("wal-dir", .string, "", "Its WAL directory (default: inside --data-dir)"),
      LossPolicy.flag,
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
    let member = try StoppedMember(layout, timeout: timeout)
    defer { withExtendedLifetime(member) {} }
    guard case .apus = try member.location() else {
      var message = "\(layout.path) holds a store of etcd, which salvage cannot read"
      if try member.hasStore() {
        message +=
          ". It supersedes the store of Apus, so examine it with \"check \(layout.path)\". To "
          + "salvage the store of Apus instead, move \(layout.etcdStore) aside"
      }
      throw CommandFailure(CommandFailure.Code.error, message)
    }
    let scratch = path + ".store.part"
    try? Directory.removeAll(scratch)
    defer { try? Directory.removeAll(scratch) }
    let losses = try CommandFailure.translating {
      try salvage(layout, to: path, scratch: scratch, timeout: timeout, LossPolicy(call), console)
    }
    let values = losses.count { if case .value = $0 { true } else { false } }
    let others = losses.count - values
    if !losses.isEmpty, FailedReads.count > 0 {
      console.printError("Warning: the storage has failed some reads. Another run may save more")
    }
    if others > 0 {
      console.print(
        "Where records are lost, unknown keys may be missing, have an earlier value, or exist "
          + "although they were deleted. Check leases, users and roles too.")
    }
    console.print(
      "Snapshot saved at \(path); lost values: \(values), other damaged places: \(others)")
  }

  private static func salvage(
    _ layout: MemberDirectory, to path: String, scratch: String, timeout: Duration,
    _ policy: LossPolicy, _ console: Console
  ) throws -> [StoreLoss] {
    // This is the plan for the case that the store is of no use at all.
    let fallback = try DataDirectory(layout, for: .read(mayRebuild: true)) {
      throw BackendError.missing(file: $0)
    }
    let export = fallback.export
    var losses: [StoreLoss] = []
    let salvaged = Result {
      try Backend.salvage(
        StoreLocation.readable(layout.store, timeout: timeout), into: scratch + "/salvaged",
        export: export?.path
      ) { losses.append($0) }
    }
    if let export, !export.isVerified {
      console.printError(
        "Warning: what the store has lost comes from \(export.path), which has no checksum")
    }
    let stored = try? salvaged.get().progress.consistentIndex
    if let export, stored == nil || !losses.isEmpty, fallback.problem == nil,
      fallback.wal?.lastIndex ?? 0 >= stored ?? 0
    {
      console.print("The store is damaged, but \(export.path) and the WAL hold all its data.")
      var snapshot = OfflineSnapshot(
        backend: try fallback.currentStore(scratch: scratch + "/rebuilt"), console: console)
      try snapshot.replay(layout.wal, policy)
      try snapshot.save(to: path)
      return []
    }
    for loss in losses { console.print(loss.line) }
    let backend = try salvaged.get()
    var snapshot = OfflineSnapshot(backend: backend, console: console)
    // Without the index of the last applied entry, entries would be applied twice.
    if try stored == 0 && backend.makeReadView().lastRevision() != nil {
      try policy.admit(
        "the store's position in the WAL is lost, and so are the writes that only the WAL holds",
        remedy: "Prefer another member or a backup")
    } else {
      try snapshot.replay(layout.wal, policy)
    }
    try snapshot.save(to: path)
    return losses
  }
}
