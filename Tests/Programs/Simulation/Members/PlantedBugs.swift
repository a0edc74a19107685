import ApusActors
import ApusBase
import ApusClientAPI
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Known bugs of services, put between a member's client server and the rest of it: see ``Plant``.
///
/// Belongs to the simulation's one thread.
final class PlantedBugs: @unchecked Sendable {
  let plant: Plant
  private var lastProposal: (ids: [UInt64], payloads: [Bytes]) = ([], [])
  private var leader: MemberID = 0
  /// Watch streams whose next events are lost.
  private var forgetful: Set<UInt64> = []
  private var leaked: [StoreReplies] = []
  private var heldCommands: [WatchCommand] = []
  private var proposed: Set<UInt64> = []
  private var changes: [UInt64: Bytes] = [:]
  /// They go to Raft again with the next tick, without the server.
  var refusedChanges: [RaftInput] = []
  var isLeaderHung = false

  init(_ plant: Plant) { self.plant = plant }

  func toRaft(_ input: RaftInput) -> RaftInput {
    if case .changeConfiguration(let id, let payload, _) = input { changes[id] = payload }
    guard case .propose(let ids, let payloads) = input else { return input }
    lastProposal = (ids, payloads)
    defer { proposed.formUnion(ids) }
    var writes = Array(zip(ids, payloads))
    switch plant {
    case .lostWritesSentLast:
      writes =
        writes.filter { !proposed.contains($0.0) } + writes.filter { proposed.contains($0.0) }
    case .cleanUpIgnoresOwner, .cleanUpNotRepeated:
      writes = writes.map { ($0, spoilCleanUp($0, $1)) }
    default: break
    }
    return .propose(ids: writes.map(\.0), payloads: writes.map(\.1))
  }

  private func spoilCleanUp(_ id: UInt64, _ entry: Bytes) -> Bytes {
    guard var request = LockModel.request(in: entry), request.compare.first?.target == .mod else {
      return entry
    }
    if plant == .cleanUpIgnoresOwner {
      request.compare = []
    } else if proposed.contains(id) {
      request.compare[0].modRevision = -1
    }
    return InternalRequestEnvelope.wrap(
      .txn, payload: (try? request.serializedBytes()) ?? [], requestID: id)
  }

  func toStore(_ input: StoreInput) -> StoreInput {
    switch (plant, input) {
    case (.readBeforeApplied, .read(let reads, _)): return .read(reads, atLeast: 0)
    case (.watchForgetsWhatWaited, .watch(let commands)):
      for case .sent(let stream, _) in commands { forgetful.insert(stream) }
      return input
    case (.abandonedReadKept, .endRead): return .watch([])
    case (.watchersScanAlone, .watch(let commands)):
      heldCommands += commands
      return .watch([])
    default: return input
    }
  }

  /// The held commands up to the next watcher, which finds the previous one's scan finished.
  func nextWatcher() -> StoreInput? {
    guard !heldCommands.isEmpty else { return nil }
    let create = heldCommands.firstIndex { if case .create = $0 { true } else { false } }
    let commands = Array(heldCommands[...(create ?? heldCommands.count - 1)])
    heldCommands.removeFirst(commands.count)
    return .watch(commands)
  }

  func hides(_ input: ServerInput) -> Bool {
    if plant == .changeCheckedOnce, case .proposalsDropped(let ids, _) = input,
      let payload = changes[ids[0]]
    {
      refusedChanges.append(.changeConfiguration(id: ids[0], payload: payload, checkedAt: 0))
      return true
    }
    // A server that misses the change of leader does not release the window of lost writes.
    guard case .softState = input else { return false }
    return plant == .lostWritesKeepWindow && isLeaderHung
  }

  func toServer(_ input: ServerInput) -> ServerInput {
    switch (plant, input) {
    case (.answersMixedUp, .replies(let sent)) where sent.count > 1:
      var replies = Array(sent)
      (replies[0].id, replies[1].id) = (replies[1].id, replies[0].id)
      return .replies(StoreReplies(replies))
    case (.permitLeaked, .replies(let sent)):
      leaked.append(sent)
      return input
    case (.droppedWriteAcknowledged, .proposalsReturned(let ids)):
      return .replies(StoreReplies(ids.map { StoreReply(id: $0, outcome: .message([])) }))
    case (.watchForgetsWhatWaited, .watch(let deliveries)):
      return .watch(
        deliveries.filter { $0.eventCount == 0 || forgetful.remove($0.stream) == nil })
    default: return input
    }
  }

  /// What is proposed once more now that another member leads.
  func proposedAgain(under leader: MemberID) -> RaftInput? {
    defer { self.leader = leader }
    guard plant == .writeRetried, leader != 0, leader != self.leader, !lastProposal.ids.isEmpty
    else { return nil }
    return .propose(ids: lastProposal.ids, payloads: lastProposal.payloads)
  }
}
