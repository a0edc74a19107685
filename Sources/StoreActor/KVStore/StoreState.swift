import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage
import EtcdAPI
import RaftActor

/// What all collaborators of ``KVStore`` share. It never leaves that actor.
final class StoreState {
  let backend: Backend
  var gate: WriteAheadGate
  let settings: KVStore.Settings
  let host: any StoreHost
  let digests = TableDigests()
  /// The clock for lease expiry.
  let clock: @Sendable () -> Instant

  // Exclusivity checks are off (docs/performance.md). This is safe because these values never call
  // back into the actor, so accesses cannot overlap.
  @exclusivity(unchecked) var machine: StateMachine<DiskRecords>
  /// The replies that have not been sent yet.
  @exclusivity(unchecked) var replies = StoreReplies()
  /// See ``StoreStatus/appliedCost``.
  var appliedCost = 0

  var role = RaftCore.SoftState(role: .follower, leader: 0, term: 0)
  var ticks = 0
  /// The backend is replacing its file by a snapshot, which `machine` does not describe yet.
  var isInstalling = false
  /// See ``StoreStatus/lacksDiskSpace``.
  var lacksDiskSpace = false
  /// Whether ``StoreHost/statusChanged()`` is due.
  @exclusivity(unchecked) var hasStatusChanged = false

  init(
    machine: StateMachine<DiskRecords>, backend: Backend, backendInbox: Inbox<BackendInput>,
    settings: KVStore.Settings, host: any StoreHost, clock: @escaping @Sendable () -> Instant
  ) {
    self.machine = machine
    self.backend = backend
    gate = WriteAheadGate(backendInbox, synced: machine.applied)
    self.settings = settings
    self.host = host
    self.clock = clock
    digests.reset(at: machine.applied, leases: machine.lessor.digest)
    settings.quotas.load(from: machine.kv, now: clock())
    settings.load.change { $0.advance(to: clock()) }
  }

  var buffers: BufferedRecordStore { machine.kv.store.buffers }

  /// Whether NOSPACE is raised in this member's name.
  var hasOwnSpaceAlarm: Bool { machine.alarms.alarms.hasNoSpace(of: machine.settings.member) }

  /// Only a voter may raise NOSPACE, because the cluster does not depend on a learner. A member that
  /// is catching up may not have applied its own addition yet.
  var isVoter: Bool { machine.membership[id: machine.settings.member]?.isLearner == false }

  /// Whether clients have left so many responses unread that no large one should be added.
  var isShortOfMemory: Bool { settings.memory.responses.available <= 0 }

  func answer(_ id: UInt64, _ message: Bytes) {
    replies.append(StoreReply(id: id, outcome: .message(message)))
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    replies.append(StoreReply(id: id, outcome: .failure(error)))
  }

  /// Ends the member, because it is unknown what the file holds after this error.
  func stop(after error: BackendError) -> Never {
    if error.isDamage { machine.kv.store.failed(error) }
    host.failed("\(error)")
  }
}
