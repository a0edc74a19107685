import ApusAutopilot
import ApusBase
import ApusDataDirectory
import ApusIntegrity
import ApusStorage
import RaftActor

/// A machine's disk, as ``StandbyRepair`` sees it. A world runs on one thread, so nothing is sent.
final class SimulatedStandbyDisk: StandbyDisk, @unchecked Sendable {
  private let process: SimulatedProcess
  private var download = Bytes()

  init(_ process: SimulatedProcess) { self.process = process }

  private var world: AutopilotWorld { process.world }
  private var machine: Machine { process.machine }

  var journal: RepairJournal { RepairJournal() }
  func save(_ journal: RepairJournal) {}

  func examine(for kind: Damage.Kind) -> FileCondition {
    guard let data = machine.data, world.plant != .outvotedMemberRepaired else { return .damaged }
    return data.wal == .intact && !data.isStoreDamaged && data.damagedValue == nil
      ? .intact : .damaged
  }

  func readCopy() -> DataCopy {
    world.plant == .outvotedMemberRepaired ? .unreadable : machine.data?.copy ?? .unreadable
  }

  func readWAL() throws -> WALRecovered {
    guard machine.data?.wal == .intact, let wal = machine.data?.readableWAL else {
      throw machine.data?.walError ?? WALError.notFound(directory: "wal")
    }
    return wal
  }

  func listedPeers() -> [String] {
    process.settings.listed.flatMap(\.peerURLs).filter { $0 != machine.url }
  }

  /// A damaged store of this layer has lost its pages, so no single record can be mended.
  func damagedRecords(of identity: StandbyRepair.Identity) -> Set<Revision> { [] }
  func mend(with copies: [RecordCopy]) -> [Revision] { [] }

  func prepareDownload(bytes: Int64, from donor: HistoryReport?) throws {
    if machine.isDiskFull { throw StorageError("the disk is full") }
  }

  func appendToDownload(_ bytes: Bytes) { download += bytes }
  func removeDownload() { download = [] }

  func installDownload(donorTerm: Term) throws -> (index: LogIndex, kept: String) {
    let source = world.snapshots[Int(download.bigEndianWords[0])]
    let plan = try StoreReplacement.Plan(
      source.stored.lineage, donorTerm: donorTerm, wal: try readWAL(), replacing: readCopy())
    guard var data = machine.data, !world.killsRecovery else {
      process.later { [self] in world.restart(machine) }
      throw CancellationError()
    }
    world.note(machine, "replaces its store")
    // As in the WAL, a snapshot voids the later entries unless their term continues it.
    let (before, count) = (data.committed, Int(source.stored.lineage.index))
    let continues = data.entries.prefix(count).last?.term ?? 0 == source.stored.lineage.term
    data.entries = Array(
      source.entries.prefix(count) + (continues ? data.entries.dropFirst(count) : []))
    (data.hardState, data.stored) = (plan.hardState, source.stored)
    (data.isStoreDamaged, data.damagedValue) = (false, nil)
    machine.data = data
    process.later { [self, data] in
      try world.oracle.givesUp(before, on: machine, for: [data.entries])
    }
    return (source.stored.lineage.index, "damaged")
  }
}
