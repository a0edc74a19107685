import ApusActors
import ApusBase
import ApusClientAPI
import ApusStorage
import RaftActor
import StoreActor

/// The member around a simulated ``KVStore``.
final class SimulatedStoreHost: StoreHost {
  private let raft: Inbox<RaftInput>
  private let server: ServerLink
  private let quota: Inbox<QuotaInput>
  private let outbox: MemberOutbox

  init(
    _ raft: Inbox<RaftInput>, _ server: ServerLink, _ quota: Inbox<QuotaInput>,
    _ outbox: MemberOutbox
  ) {
    self.raft = raft
    self.server = server
    self.quota = quota
    self.outbox = outbox
  }

  // MARK: - Clients

  func reply(_ replies: StoreReplies) { server.send(.replies(replies)) }
  func deliver(_ deliveries: [WatchDelivery]) { server.send(.watch(deliveries)) }
  func send(_ answer: AnswerPieces) { server.send(.pieces(answer)) }
  func deferred(_ id: UInt64) { server.send(.deferred(id: id)) }
  func exported(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {
    server.send(.exported(id: id, result))
  }

  // MARK: - Raft

  func applied(_ index: LogIndex) { raft.send(.applied(index)) }
  func applied(_ entries: [Entry], revision: Int64, began: Instant) {}
  func configurationApplied(_ change: ConfChange, _ index: LogIndex) {
    raft.send(.configurationApplied(change, index: index))
  }
  func stored(_ index: LogIndex) { raft.send(.stored(index)) }
  func snapshotMade(_ member: MemberID, _ made: (snapshot: Snapshot, body: any SnapshotBody)?) {
    if let made { outbox.add(.snapshotMade(member, made.snapshot, made.body)) }
    raft.send(.snapshotMade(for: member, made?.snapshot))
  }
  func snapshotInstalled(_ index: LogIndex) { raft.send(.snapshotInstalled(index)) }
  func proposeAsLeader(
    _ term: Term, _ caller: AuthCaller, _ requests: [(InternalRequestEnvelope.Kind, Bytes)]
  ) {
    let payloads = requests.map { kind, payload in
      InternalRequestEnvelope.wrap(kind, payload: payload, requestID: 0)
    }
    raft.send(.proposeAsLeader(term, payloads: payloads))
  }

  // MARK: - The member

  func membershipChanged(_ membership: Membership) { outbox.add(.membership(membership)) }
  func statusChanged() {
    raft.send(.announceCommit)
    server.send(.wake)
  }
  func compactionFinished(_ compaction: FinishedCompaction) { outbox.add(.compacted) }
  func pauseCompaction(for time: Duration) { outbox.add(.compactionPause(time)) }
  func failed(_ reason: String) -> Never {
    preconditionFailure("a store ends its member: \(reason)")
  }

  func raiseNoSpace(_ alarmIsRaised: Bool) { quota.send(.exceeded(alarmIsRaised: alarmIsRaised)) }
  func diskFull(_ alarmIsRaised: Bool, _ reason: String) {
    quota.send(.diskFull(alarmIsRaised: alarmIsRaised, reason: reason))
  }

  // Nobody reads metrics.
  func measured(_ measure: StoreMeasure) {}
  func applyTook(_ kind: InternalRequestEnvelope.Kind, _ succeeded: Bool, _ took: Duration) {}
  func rangeTook(_ succeeded: Bool, _ took: Duration) {}
}
