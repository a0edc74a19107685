import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

/// Runs a ``MendPass`` while the member serves, and sends intact records to peers that run one.
actor RecordMender: InboxActor {
  enum Input: Sendable {
    /// Each one leads to one ``DamageInput/mendingEnded(mended:left:)``.
    case begin
    case response(PeerResponse?)
    case request(id: UInt64, RecordExchange.Wanted)
  }

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox = Inbox<Input>(name: "record mender")
  private let host: any IntegrityHost
  private let monitor: Inbox<DamageInput>
  private var pass = MendPass<String>(damaged: [], peers: [])

  init(_ host: any IntegrityHost, monitor: Inbox<DamageInput>) {
    executor = host.exportThread
    self.host = host
    self.monitor = monitor
  }

  func handle(_ input: Input) {
    switch input {
    case .begin:
      let others = host.store.status.membership.members.filter { $0.id != host.owner.nodeID }
      pass = MendPass(
        damaged: host.backend.damagedValues.unmended, peers: others.flatMap(\.peerURLs).shuffled())
      ask()
    case .response(let response):
      mend(with: response)
      ask()
    case .request(let id, let wanted):
      let (status, body) = RecordExchange.response(to: wanted, host.store.status.lineage) {
        try host.backend.copies(of: $0, bytesMax: $1)
      }
      host.peers.respond(id: id, status: status, headers: [], body: body)
    }
  }

  private func ask() {
    guard let (url, revisions) = pass.next else { return finish() }
    let request = RecordExchange.request(revisions, from: host.owner, host.store.status.lineage)
    host.peers.get(url, path: RepairEndpoint.records, body: request) { [inbox] in
      inbox.send(.response(try? $0.get()))
    }
  }

  private func mend(with response: PeerResponse?) {
    guard let copies = RecordExchange.copies(in: response) else { return pass.skipPeer() }
    do throws(BackendError) {
      pass.received(copies.map(\.revision), mended: try host.backend.mend(with: copies))
    } catch {
      if error.isLoss { host.stop(for: Damage(error)) }
      host.log.warn("cannot write mended records", ("error", "\(error)"))
      pass.skipPeer()
    }
  }

  private func finish() {
    monitor.send(.mendingEnded(mended: pass.mendedCount, left: pass.damaged.count))
    guard pass.mendedCount > 0 else { return }
    host.log.warn(
      "repaired the store with records from other members", ("records", pass.mendedCount),
      ("still-damaged", pass.damaged.count))
    var journal = RepairJournal(host.configuration.directory)
    journal.addMending()
    try? journal.save(in: host.configuration.directory)
    host.metrics.repairs.increment()
    host.metrics.lastRepair.set(journal.lastRepair)
  }
}
