import ApusActors
import ApusBase
import ApusClientAPI
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

// Automatic compactions, the alarm of a full disk, and the operator who disarms it.

extension MemberWorld {
  func tickSpace(of node: MemberNode) {
    guard let actors = node.actors else { return }
    let (status, isLeader) = (actors.store.status, node.soft.role == .leader)
    // The final checks need a history that stands still.
    if !isHealing {
      actors.compactor.inbox.send(
        .tick(revision: status.revision, isLeader: isLeader, status.space))
    }
    guard isLeader, let alarm = status.alarms.first, chance(1, of: 5) else { return }
    let request = Etcdserverpb_AlarmRequest.with {
      ($0.action, $0.memberID, $0.alarm) = (.deactivate, alarm.member, alarm.kind)
    }
    actors.server.inbox.send(.propose(.alarm, (try? request.serializedBytes()) ?? []) { _ in })
  }

  /// Tells the oracle of a proposal that no client has made. Returns false if members make no such proposals.
  func noteOwnProposal(_ id: UInt64, _ entry: Bytes) -> Bool {
    guard case .request(let envelope) = try? EntryPayload(entry) else { return false }
    guard envelope.kind == .compaction,
      let request = try? Etcdserverpb_CompactionRequest(
        serializedBytes: Bytes(entry[envelope.payload]))
    else { return envelope.kind == .alarm || envelope.kind == .clusterMemberAttributesSet }
    oracle.operations[id] = Operation(
      command: .compact(request.revision), client: -1, invokedAt: now,
      commitAtInvocation: oracle.highestCommit)
    return true
  }
}
