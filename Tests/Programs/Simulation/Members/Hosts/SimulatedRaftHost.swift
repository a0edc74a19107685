import ApusActors
import ApusBase
import ApusClientAPI
import RaftActor
import StoreActor

/// The member around a simulated ``RaftNode``: messages and news go out to the simulation.
final class SimulatedRaftHost: RaftHost {
  private let raft: Inbox<RaftInput>
  private let log: LogWriter
  private let store: Inbox<StoreInput>
  private let server: ServerLink
  private let outbox: MemberOutbox
  /// Where the transport puts received snapshots.
  private let folder: String

  init(
    _ raft: Inbox<RaftInput>, _ log: LogWriter, _ store: Inbox<StoreInput>,
    _ server: ServerLink, _ outbox: MemberOutbox, folder: String
  ) {
    self.raft = raft
    self.log = log
    self.store = store
    self.server = server
    self.outbox = outbox
    self.folder = folder
  }

  func persist(_ batch: LogBatch) { log.inbox.send(batch) }

  func send(_ messages: [Message]) { outbox.add(.send(messages)) }

  func apply(_ entries: [Entry], synced: LogIndex) {
    outbox.add(.committed(entries))
    store.send(.apply(entries, synced: server.bugs?.plant == .storeAheadOfWAL ? .max : synced))
  }

  func confirmReads(_ reads: [RaftCore.ReadState]) { server.send(.reads(reads)) }

  func softStateChanged(_ state: RaftCore.SoftState) {
    store.send(.role(state))
    server.send(.softState(state))
    if let again = server.bugs?.proposedAgain(under: state.leader) { raft.send(again) }
    outbox.add(.soft(state))
  }

  func proposalsDropped(_ ids: [UInt64], _ reason: RaftCore.DropReason) {
    server.send(.proposalsDropped(ids, reason))
  }

  func proposalsReturned(_ ids: [UInt64]) { server.send(.proposalsReturned(ids)) }

  func proposalsResumed(id: UInt64) { server.send(.proposalsResumed(id: id)) }

  func readEntries(_ request: EntryRequest) { log.read(request) }

  func makeSnapshot(for member: MemberID) { store.send(.makeSnapshot(for: member)) }

  func installSnapshot(_ snapshot: Snapshot) {
    let path = MemberNode.receivedPath(snapshot.metadata.index, in: folder)
    store.send(.install(snapshot, path: path))
  }

  func noted(_ notes: [ElectionNote]) {}
  func replaceLeader() {}

  func prepareHandover() {
    if server.bugs?.plant == .handoverRenewsLeases { return }
    store.send(.prepareHandover { [raft] in raft.send(.handoverPrepared) })
  }

  func announceLater() { outbox.add(.announceLater) }

  func fail(_ failure: RaftFailure) -> Never { fatalError("\(failure)") }
}

/// The member around a simulated ``LogWriter``.
final class SimulatedLogHost: LogHost {
  private let raft: Inbox<RaftInput>
  private let outbox: MemberOutbox
  private let retainsLog: Bool

  init(_ raft: Inbox<RaftInput>, _ outbox: MemberOutbox, retainsLog: Bool) {
    self.retainsLog = retainsLog
    self.raft = raft
    self.outbox = outbox
  }

  func persisted(_ sequence: UInt64) { outbox.add(.persisted(sequence)) }

  func failed(_ error: WALError) { outbox.add(.logFailed("\(error)")) }

  /// A next segment may wait for room; entries that do are taken for the member's end here.
  func lacksRoom(waiting: Int, _ error: WALError) {
    if waiting > 0 { outbox.add(.logFailed("\(error)")) }
  }

  func entriesRead(_ result: Result<[Entry], WALError>, for request: EntryRequest) {
    raft.send(.entriesRead((try? result.get()) ?? [], for: request))
  }

  func mayRetain(bytes: Int) -> Bool { retainsLog }

  func measured(_ measure: LogMeasure) {}
}
