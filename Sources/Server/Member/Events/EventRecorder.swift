import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusDiagnosis
import EtcdAPI
import RaftActor
import StoreActor
import Synchronization

/// Turns what the member's actors report into the events of `apusctl events`. Any thread may use it.
final class EventRecorder: Sendable {
  private struct State {
    var log: EventLog
    var elections: ElectionEvents
    /// As of the last tick. It is nil while the member replays its WAL, whose changes are old.
    var seen: (members: [MemberRecord], alarms: [AlarmSet.Alarm])?
    /// On a leader: the entry that each member must reach to have caught up.
    var catchUps: [MemberID: LogIndex] = [:]
  }

  private let member: MemberID
  private let raft: RaftNode
  private let commitAtStart: LogIndex
  private let state: Mutex<State>
  /// Spares ordinary commits the lock.
  private let awaitsCommit = Atomic(false)

  init(_ wiring: MemberWiring, _ raft: RaftNode) {
    (member, self.raft) = (wiring.storage.member, raft)
    commitAtStart = wiring.storage.hardState.commit
    var log = EventLog(wiring.events, log: wiring.log, members: wiring.storage.membership.members)
    log.write(.start, "starts in term \(wiring.storage.hardState.term)")
    let elections = ElectionEvents(
      member: member, tickInterval: wiring.configuration.heartbeatInterval,
      electionTimeout: wiring.configuration.electionTimeout)
    state = Mutex(State(log: log, elections: elections))
  }

  /// - Parameter text: gets the name of `other`.
  func record(_ kind: ClusterEvent.Kind, about other: MemberID = 0, _ text: (String) -> String) {
    state.withLock { $0.log.write(kind, text($0.log.name(other))) }
  }

  func learnNames(_ membership: Membership) {
    state.withLock { $0.log.learn(membership.members) }
  }

  // MARK: - Raft

  func noted(_ notes: [ElectionNote]) {
    state.withLock { state in
      state.elections.noticeStall(now: .now, &state.log)
      for note in notes { state.elections.write(note, to: &state.log) }
      awaitsCommit.store(state.elections.awaitsCommit, ordering: .relaxed)
    }
  }

  func committed(in term: Term) {
    guard awaitsCommit.load(ordering: .relaxed) else { return }
    state.withLock { state in
      state.elections.committed(in: term, &state.log)
      awaitsCommit.store(state.elections.awaitsCommit, ordering: .relaxed)
    }
  }

  /// Begins a catch-up, if this member leads and the peer lacks committed entries.
  func mayLag(_ peer: MemberID) {
    let status = raft.status
    guard status.role == .leader, let progress = status.peers.first(where: { $0.id == peer }),
      progress.match < status.commit
    else { return }
    state.withLock { state in
      guard state.catchUps[peer] == nil else { return }
      state.catchUps[peer] = status.commit
      state.log.write(.catchUp, "brings \(state.log.name(peer)) up to entry \(status.commit)")
    }
  }

  // MARK: - Time

  func tick(_ store: StoreStatus) {
    state.withLock { state in
      state.elections.noticeStall(now: .now, &state.log)
      if !state.catchUps.isEmpty { endCatchUps(&state) }
      guard store.applied >= commitAtStart else { return }
      let (members, alarms) = (store.membership.members, store.alarms)
      // A joiner follows its leader before it knows that it is a learner.
      if state.log.role == .follower, store.membership[id: member]?.isLearner == true {
        state.log.role = .learner
        state.log.write(.membership, "is a learner")
      }
      guard let seen = exchange(&state.seen, with: (members, alarms)) else { return }
      // A member that is not in the list yet is replaying the changes from before its time.
      if members != seen.members, seen.members.contains(where: { $0.id == member }) {
        writeChanges(from: seen.members, to: members, &state.log)
      }
      for alarm in alarms where !seen.alarms.contains(alarm) { write(alarm, "raised", &state.log) }
      for alarm in seen.alarms where !alarms.contains(alarm) { write(alarm, "cleared", &state.log) }
    }
  }

  private func endCatchUps(_ state: inout State) {
    let status = raft.status
    for (peer, index) in state.catchUps {
      let progress = status.role == .leader ? status.peers.first { $0.id == peer } : nil
      guard progress?.match ?? .max >= index else { continue }
      state.catchUps[peer] = nil
      if progress != nil {
        state.log.write(.catchUp, "has brought \(state.log.name(peer)) up to date")
      }
    }
  }

  private func writeChanges(from old: [MemberRecord], to new: [MemberRecord], _ log: inout EventLog)
  {
    for record in new {
      let (name, before) = (EventLog.name(of: record), old.first { $0.id == record.id })
      if before == nil {
        log.write(.membership, "adds \(name) as a \(record.isLearner ? "learner" : "voter")")
      } else if before?.isLearner != record.isLearner {
        if record.id == member, log.role == .learner { log.role = .follower }
        log.write(.membership, "counts \(name) as a \(record.isLearner ? "learner" : "voter")")
      } else if before?.peerURLs != record.peerURLs {
        log.write(.membership, "uses new peer URLs for \(name)")
      }
    }
    for record in old where !new.contains(where: { $0.id == record.id }) {
      log.write(.membership, "removes \(EventLog.name(of: record))")
    }
  }

  private func write(_ alarm: AlarmSet.Alarm, _ change: String, _ log: inout EventLog) {
    let owner = alarm.member == 0 ? "" : " of \(log.name(alarm.member))"
    log.write(.alarm, "sees the \("\(alarm.kind)".uppercased()) alarm\(owner) \(change)")
  }
}
