import ApusActors
package import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
package import ApusPeerTransport
package import ApusStorage
package import RaftActor

/// The ``ServingDisk`` of a real member.
package struct ServingFiles: ServingDisk {
  private let host: any IntegrityHost
  private let layout: MemberDirectory
  private let backend: Backend
  private let thread: any ActorExecutor
  private let log: EtcdLogger
  private let scrubber: Scrubber
  private let donor: SnapshotDonor

  /// - Parameter runtime: its executor may block on files.
  package init(_ backend: Backend, host: any IntegrityHost, runtime: any ProtocolRuntime) {
    self.host = host
    self.backend = backend
    (layout, thread, log) = (host.configuration.directory, runtime.executor, runtime.log)
    scrubber = Scrubber(backend: backend, host: host, log: log)
    donor = SnapshotDonor(backend, host: host, runtime: runtime)
  }

  package var journal: RepairJournal { RepairJournal(layout) }
  package var lastScrub: Int64? { scrubber.lastCompleted }
  package var damagedRecords: [Revision] { Array(backend.damagedValues.unmended) }

  /// It has a thread of its own, because it takes minutes.
  package func scrub() async -> WALError? {
    guard let own = try? ThreadExecutor(name: "apus-scrub") else {
      log.warn("the scrubber cannot start a thread")
      return await checkWAL()
    }
    defer { thread.execute { own.stop() } }
    return await own.perform { scrubber.run() }
  }

  package func checkWAL() async -> WALError? { await thread.perform { scrubber.checkWAL() } }

  package func rereadValues() async { await thread.perform { backend.rereadValues() } }

  package func mend(with copies: [RecordCopy]) async -> [Revision] {
    await thread.perform {
      do throws(BackendError) { return try backend.mend(with: copies) } catch {
        if error.isLoss { _ = try? host.stop(for: Damage(error)) }
        log.warn("cannot write mended records", ("error", "\(error)"))
        return []
      }
    }
  }

  package func recordMending() async {
    await thread.perform {
      var journal = journal
      journal.addMending()
      try? journal.save(in: layout)
      host.metrics.repairs.increment()
      host.metrics.lastRepair.set(journal.lastRepair)
    }
  }

  package func note(hasIntactPeer: Bool) {
    backend.damagedValues.note(hasIntactPeer: hasIntactPeer)
  }

  package func markDivergence() {
    do {
      try StoreReplacement(layout).markDivergence()
      try layout.carryOut(.keepEtcdOut, log: log)
    } catch {
      log.warn("cannot record that the store has diverged", ("error", "\(error)"))
    }
  }

  /// The standby deletes the files of earlier repairs, once a donor has proved them redundant.
  package func hasSpaceForRepair(of store: any AppliedState) -> Bool {
    StoreReplacement.hasSpace(forStoreOf: store.sizeInUseBytes, at: layout.member)
      || layout.hasSteps(for: .freeSpace(store.lineage, host.owner.clusterID))
  }

  package func respond(to wanted: RecordExchange.Wanted, _ lineage: Lineage) async -> PeerResponse {
    await thread.perform {
      RecordExchange.response(to: wanted, lineage) { try backend.copies(of: $0, bytesMax: $1) }
    }
  }

  package func respond(to piece: RepairRequest.Piece, of member: MemberID) async -> PeerResponse {
    await donor.respond(to: piece, of: member)
  }
}
