package import ApusActors
package import ApusBase
import ApusHTTP
import ApusObservability
package import ApusPeerTransport
package import RaftActor
import StoreActor

/// The actor around ``HistoryGuard``. It stands between the peer transport and Raft.
package actor HistoryMonitor: InboxActor {
  package enum Input: Sendable {
    /// The first input. The host needs the peer transport, which is created after this actor.
    case begin(any IntegrityHost)
    /// One heartbeat interval has passed.
    case tick
    case connected(MemberID)
    /// A request for ``HistoryReport/path``.
    case request(PeerRequest)
    case answered(MemberID, HistoryReport?)
  }

  package nonisolated let executor: any ActorExecutor
  package nonisolated let inbox: Inbox<Input>
  private var history: HistoryGuard
  private var host: (any IntegrityHost)?

  package init(_ history: HistoryGuard, inbox: Inbox<Input>, loop: EventLoop) {
    self.history = history
    self.inbox = inbox
    executor = loop
  }

  package func handle(_ input: Input) {
    if case .begin(let host) = input { self.host = host }
    guard let host else { return }
    switch input {
    case .begin: break
    case .tick: release(history.tick(leader: host.raft.status.leader), to: host)
    case .connected(let peer): history.connected(peer)
    case .request(let request): respond(to: request, host)
    case .answered(let peer, let report): compare(with: peer, report, host)
    }
    ask()
  }

  /// Returns the messages that may go to Raft now.
  package func pass(_ messages: [Message]) -> [Message] {
    // Most batches pass whole, and are then not copied.
    guard let first = messages.firstIndex(where: { !history.admits($0) }) else { return messages }
    defer { ask() }
    return Array(messages[..<first]) + messages[(first + 1)...].filter { history.admits($0) }
  }

  /// Returns only if a snapshot with this lineage may replace the store.
  package func checkSnapshot(_ lineage: Lineage, from leader: MemberID) {
    guard let host else { return }
    if history.foreignPeers.contains(leader)
      || lineage.conflicts(with: history.own(applied: host.store.status.lineage))
    {
      host.stop(for: .otherHistory(leader: leader))
    }
  }

  private func ask() {
    guard let host else { return }
    for peer in history.takeQuestions() {
      guard let url = host.store.status.membership[id: peer]?.peerURLs.randomElement() else {
        inbox.send(.answered(peer, nil))
        continue
      }
      host.peers.get(url, path: HistoryReport.path) { [inbox] result in
        let report = HistoryReport(try? result.get())
        inbox.send(.answered(peer, report?.cluster == host.owner.clusterID ? report : nil))
      }
    }
  }

  private func compare(with peer: MemberID, _ report: HistoryReport?, _ host: any IntegrityHost) {
    let status = host.store.status
    switch history.answered(peer, report, applied: status.lineage) {
    case .passes(let messages): release(messages, to: host)
    case .leftBehind: host.stop(for: .otherHistory(leader: peer))
    case .conflict(isNew: false): break
    case .conflict(isNew: true):
      host.log.error(
        "ignoring a member that has committed other entries than this one",
        ("remote-peer-id", peer.hex), ("advice", Damage.historyAdvice))
    }
    host.metrics.historiesDiffer.set(
      history.foreignPeers.contains { status.membership[id: $0] != nil })
  }

  private func release(_ messages: [Message], to host: any IntegrityHost) {
    if !messages.isEmpty { host.raft.inbox.send(.messages(messages)) }
  }

  private func respond(to request: PeerRequest, _ host: any IntegrityHost) {
    let status = host.store.status
    var report = HistoryReport(
      owner: host.owner, leader: host.raft.status.leader,
      lineage: history.own(applied: status.lineage), sizeBytes: status.sizeInUseBytes)
    report.isIntact = host.metrics.isDamaged.value == 0
    host.peers.respond(
      id: request.id, status: 200, headers: [HTTPField("Content-Type", "application/json")],
      body: report.encoded)
  }
}
