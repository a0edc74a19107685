package import ApusActors
package import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import EtcdAPI
import FoundationEssentials
import RaftActor
package import StoreActor
import SwiftProtobuf

/// What the corruption checker hears.
package enum CorruptionInput: Sendable {
  /// One heartbeat interval has passed.
  case tick
  /// This member's hash at its newest revision; nil if it could not be taken. `id` is the check's.
  case own(UInt64, MemberHash?)
  case peer(UInt64, MemberID, PeerHashAnswer)
}

/// The actor that looks, on the leader, for members whose data is not the cluster's, and raises the
/// CORRUPT alarm for them through the log.
package actor CorruptionChecker: InboxActor {
  /// How often a member that is a little behind is asked again, a tick apart.
  private static let triesMax = 20

  private enum Step {
    /// Waits for the own hash, then for everybody's at its revision, then for the own once more.
    case first
    case answers(LeaderComparison)
    case second(LeaderComparison)
    /// Compares what was hashed at a compaction; older ones are left in `rest`, newest first.
    case compaction(HashComparison, rest: [KeyValueHash])

    var isOfCompaction: Bool { if case .compaction = self { true } else { false } }
  }

  private struct Check {
    var id: UInt64
    var step: Step
    var revision: Int64 = 0
    var poll = PeerPoll<PeerHashAnswer>()
    /// Members that were behind, and are asked again at the next tick.
    var again: [MemberID] = []
  }

  package nonisolated let executor: any ActorExecutor
  package nonisolated let inbox: Inbox<CorruptionInput>
  private let member: MemberID
  private var schedule: CorruptionSchedule
  private let cluster: ClusterID
  private let host: any IntegrityHost
  private let raft: RaftNode
  private let store: KVStore
  private let peers: PeerTransport
  private let log: EtcdLogger
  private var check: Check?
  private var checks: UInt64 = 0
  /// Compactions up to here were found equal on all members.
  private var comparedThrough: Int64 = 0

  package init(inbox: Inbox<CorruptionInput>, host: any IntegrityHost) {
    member = host.owner.nodeID
    cluster = host.owner.clusterID
    let configuration = host.configuration
    schedule = CorruptionSchedule(
      hashes: configuration.corruptCheckTime,
      compactions: configuration.featureGates.isEnabled(.compactHashCheck)
        ? configuration.compactHashCheckTime : .zero,
      now: .now)
    self.inbox = inbox
    executor = host.loop
    self.host = host
    raft = host.raft
    store = host.store
    peers = host.peers
    log = host.log.named("corruption")
  }

  package func handle(_ input: CorruptionInput) {
    switch input {
    case .tick: tick()
    case .own(let id, let hash): if check?.id == id { hashed(hash) }
    case .peer(let id, let peer, let answer): if check?.id == id { answered(peer, answer) }
    }
  }

  private func tick() {
    let isLeader = self.isLeader
    if !isLeader { check = nil }
    if check != nil { return askAgain() }
    switch schedule.tick(now: .now, mayRun: isLeader) {
    case .hashes:
      begin(.first)
      hashOwn(isLinearizable: false)
    case .compactions:
      let unchecked = store.status.compactionHashes.reversed()
        .filter { $0.revision > comparedThrough }
      compareCompaction(Array(unchecked))
    case nil: break
    }
  }

  private func begin(_ step: Step) {
    checks += 1
    check = Check(id: checks, step: step)
  }

  private var isLeader: Bool { raft.status.role == .leader }

  // MARK: - Questions

  private func hashOwn(isLinearizable: Bool) {
    host.read(.hashKV(revision: 0), linearizable: isLinearizable) { [inbox, checks] outcome in
      inbox.send(.own(checks, MemberHash(outcome)))
    }
  }

  private func ask(_ members: [MemberRecord]) {
    guard let revision = check?.revision else { return }
    let isComputed = check?.step.isOfCompaction == false
    check?.poll.ask(members, choosingURL: \.first) { [peers, inbox, checks, cluster] peer, url in
      peers.askHash(url, at: revision, isComputed: isComputed, cluster: cluster) {
        inbox.send(.peer(checks, peer, $0))
      }
    }
    continueIfAllAnswered()
  }

  private var others: [MemberRecord] {
    store.status.membership.members.filter { $0.id != member }
  }

  private func askEverybody(at revision: Int64) {
    check?.revision = revision
    ask(others)
  }

  private func askAgain() {
    guard let again = check?.again, !again.isEmpty else { return }
    check?.again = []
    ask(others.filter { again.contains($0.id) })
  }

  private func answered(_ peer: MemberID, _ answer: PeerHashAnswer) {
    guard check?.poll.record(answer, from: peer) == true, let tries = check?.poll.timesAsked(peer)
    else { return }
    switch answer {
    case .behind where tries < Self.triesMax: check?.again.append(peer)
    case .hash(let hash): add(peer, hash)
    case .behind, .compacted: break
    case .unreachable(let reason):
      log.warn(
        "failed hash kv request", ("remote-peer-id", peer.hex), ("error", reason))
    }
    continueIfAllAnswered()
  }

  private func add(_ peer: MemberID, _ answer: MemberHash) {
    switch check?.step {
    case .answers(var comparison):
      comparison.add(peer, answer)
      check?.step = .answers(comparison)
    case .compaction(var comparison, let rest):
      comparison.add(peer, answer.hash)
      check?.step = .compaction(comparison, rest: rest)
    default: break
    }
  }

  private func continueIfAllAnswered() {
    guard check?.poll.isComplete == true, check?.again.isEmpty == true else { return }
    switch check?.step {
    case .answers(let comparison):
      check?.step = .second(comparison)
      hashOwn(isLinearizable: true)
    case .compaction(let comparison, let rest): compactionCompared(comparison, rest)
    default: break
    }
  }

  // MARK: - All data

  private func hashed(_ hash: MemberHash?) {
    guard let hash else {
      check = nil
      return log.warn("failed to hash the member's own data")
    }
    switch check?.step {
    case .first:
      check?.step = .answers(
        LeaderComparison(memberCount: others.count + 1, own: member, first: hash.hash))
      askEverybody(at: hash.hash.revision)
    case .second(let comparison):
      check = nil
      switch comparison.verdict(second: hash) {
      case .equal(let compared):
        log.info("finished peer corruption check", ("number-of-peers-checked", compared))
      case .corrupt(let suspects): raise(suspects, at: hash.hash.revision)
      }
    default: break
    }
  }

  // MARK: - Compactions

  /// Compares the newest of `hashes`, and older ones as long as not everybody could be compared.
  private func compareCompaction(_ hashes: [KeyValueHash]) {
    guard let hash = hashes.first else { return }
    let comparison = HashComparison(memberCount: others.count + 1, own: member, hash: hash)
    begin(.compaction(comparison, rest: Array(hashes.dropFirst())))
    askEverybody(at: hash.revision)
  }

  private func compactionCompared(_ comparison: HashComparison, _ rest: [KeyValueHash]) {
    let revision = comparison.own.hash.revision
    check = nil
    switch comparison.verdict {
    case .equal(let compared):
      guard comparison.isComplete else {
        log.warn(
          "skipped revision in compaction hash check; was not able to check all peers",
          ("number-of-peers-checked", compared), ("revision", revision))
        if rest.isEmpty { log.info("finished compaction hash check", ("revision", revision)) }
        return compareCompaction(rest)
      }
      comparedThrough = max(comparedThrough, revision)
      log.info("finished compaction hash check", ("revision", revision))
    case .corrupt(let suspects): raise(suspects, at: revision)
    }
  }

  // MARK: - The alarm

  private func raise(_ suspects: [MemberID], at revision: Int64) {
    guard isLeader else { return }
    let raised = store.status.alarms.filter { $0.kind == .corrupt }.map(\.member)
    // An alarm for a member that was removed during the check would stop an intact cluster.
    for suspect in suspects where !store.status.membership.removed.contains(suspect) {
      log.error(
        "found data inconsistency with peers", ("member-id", suspect.hex), ("revision", revision))
      if !raised.contains(suspect) { raiseAlarm(for: suspect) }
    }
  }

  private func raiseAlarm(for suspect: MemberID) {
    var request = ProtobufWriter()
    request.field(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.activate.rawValue))
    request.field(2, suspect)
    request.field(3, UInt64(Etcdserverpb_AlarmType.corrupt.rawValue))
    host.propose(alarm: request.bytes)
  }
}

// MARK: - Answers as they come

extension MemberHash {
  /// Nil if the store refused.
  package init?(_ outcome: StoreReply.Outcome) {
    guard case .message(let bytes) = outcome,
      let response = try? Etcdserverpb_HashKVResponse(serializedBytes: bytes)
    else { return nil }
    hash = KeyValueHash(
      hash: response.hash, revision: response.hashRevision,
      compactRevision: response.compactRevision)
    current = response.header.revision
  }
}
