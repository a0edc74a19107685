import ApusActors
import ApusBase
import ApusCompatibility
import ApusObservability
import ApusStorage
package import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's Maintenance service, but for downgrades (``DowngradeRequests``).
final class MaintenanceService {
  private let pipeline: RequestPipeline
  private var transfers = LeaderTransfers()
  private var downloads: [UInt64: SnapshotDownload] = [:]

  init(_ pipeline: RequestPipeline) { self.pipeline = pipeline }

  // MARK: - State of the member

  func status(_ call: Call) {
    pipeline.member.refreshStatus()
    let (raft, store) = (pipeline.member.raftStatus, pipeline.member.storeStatus)
    call.reply(
      Etcdserverpb_StatusResponse.with {
        $0.header = pipeline.member.header()
        $0.version = Release.own.description
        $0.dbSize = store.sizeBytes
        $0.dbSizeInUse = store.sizeInUseBytes
        $0.dbSizeQuota = pipeline.member.settings.reportedQuota
        $0.leader = pipeline.member.leader
        $0.raftIndex = raft.commit
        $0.raftTerm = raft.term
        $0.raftAppliedIndex = store.applied
        $0.isLearner = pipeline.member.isLearner
        $0.storageVersion =
          pipeline.member.metrics.wayBack.state?.storageVersion ?? "\(Release.ownVersion)"
        $0.downgradeInfo = .with {
          guard let downgrade = store.membership.versions.downgrade else { return }
          $0.enabled = downgrade.isEnabled
          $0.targetVersion = downgrade.targetVersion
        }
        if pipeline.member.leader == 0 { $0.errors.append(EtcdError.noLeader.message) }
        $0.errors += store.alarms.map { "memberID:\($0.member) alarm:\($0.kind.name) " }
        if let damage = store.valueDamage { $0.errors.append(damage.healthReason) }
      })
  }

  func alarm(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_AlarmRequest(copying: message)
    try pipeline.legacyCalls.admit(call, needsRoot: request.action != .get)
    if pipeline.member.storeStatus.rules.endsAtUnknownAlarms, request.action == .activate,
      case .UNRECOGNIZED(let kind) = request.alarm
    {
      throw EtcdError(
        .invalidArgument,
        "apus: members of etcd older than 3.6 do not support alarms of type \(kind)")
    }
    try pipeline.writes.propose(.alarm, message, for: call)
  }

  // MARK: - Work of the store

  func defragment(_ call: Call) {
    let id = pipeline.member.ids.next()
    pipeline.pending.expect(id, for: call)
    pipeline.member.host.store.send(.defragment(id: id))
  }

  func hash(_ call: Call) {
    let id = pipeline.member.ids.next()
    pipeline.pending.expect(id, for: call)
    pipeline.member.host.store.send(.hash(id: id))
  }

  func hashKV(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let revision = try Etcdserverpb_HashKVRequest(copying: message).revision
    // In nobody's name: a hash takes long, and a change of users in the meantime must not end it.
    call.pendingID = pipeline.reads.read(
      .hashKV(revision: revision), .local, for: call, isLimited: false
    ) {
      outcome in
      Waiter.call(call).answer(outcome)
    }
  }

  // MARK: - Snapshots

  func snapshot(_ call: Call) {
    let id = pipeline.member.ids.next()
    let download = SnapshotDownload(call, id) { self.downloads[id] = nil }
    downloads[id] = download
    call.observer = download
    // Only failures are answered so.
    pipeline.pending.expect(id, for: call)
    pipeline.member.host.store.send(.exportSnapshot(id: id))
  }

  /// The store has a snapshot ready, or cannot make one.
  func exported(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {
    downloads[id]?.exported(result)
  }

  /// Pieces of a snapshot file have been read.
  func received(chunks: [Bytes], of id: UInt64, isLast: Bool) {
    downloads[id]?.received(chunks, isLast: isLast)
  }

  // MARK: - Leadership

  func moveLeader(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let target = try Etcdserverpb_MoveLeaderRequest(copying: message).targetID
    guard pipeline.member.isLeader else { throw EtcdError.notLeader }
    guard let member = pipeline.member.storeStatus.membership[id: target], !member.isLearner else {
      throw EtcdError.badLeaderTransferee
    }
    // Raft also notes the choice of a member that leads already.
    pipeline.member.host.raft.send(.transferLeader(to: target))
    guard target != pipeline.member.settings.member else { return call.reply([]) }
    let timeout = pipeline.member.now + pipeline.member.settings.requestTimeout
    transfers.add(call, to: target, deadline: min(call.deadline ?? .never, timeout))
  }

  /// Another member leads, or a heartbeat interval has passed.
  func tick() { transfers.finish(leader: pipeline.member.leader, now: pipeline.member.now) }
}

/// Calls that wait until another member leads.
private struct LeaderTransfers {
  private var waiting: [(call: Call, target: MemberID, deadline: Instant)] = []

  mutating func add(_ call: Call, to target: MemberID, deadline: Instant) {
    waiting.append((call, target, deadline))
  }

  mutating func finish(leader: MemberID, now: Instant) {
    guard !waiting.isEmpty else { return }
    waiting.removeAll { call, target, deadline in
      if leader == target {
        call.reply([])
      } else if deadline <= now {
        call.fail(.leaderTransferTimeout)
      }
      return leader == target || deadline <= now
    }
  }
}

extension Etcdserverpb_AlarmType {
  /// The name in etcd's messages.
  package var name: String {
    switch self {
    case .none: "NONE"
    case .nospace: "NOSPACE"
    case .corrupt: "CORRUPT"
    case .UNRECOGNIZED(let number): "\(number)"
    }
  }
}
