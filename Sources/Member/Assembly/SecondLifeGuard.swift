import ApusActors
import ApusBase
import ApusPeerTransport
import RaftActor
import Synchronization

/// Keeps a member that began without data from voting in a cluster that has known it with data.
///
/// It would vote for candidates that lack what it has acknowledged before, and the cluster would lose that.
/// ``BootstrapProbe`` asks whoever answers before the member begins; when all start at once, nobody does. So
/// every member is asked as soon as it is connected, and vote requests of a cluster that has had leaders wait
/// for the answer. Any thread.
final class SecondLifeGuard: Sendable {
  private enum Candidate {
    case asked(waiting: [Message])
    case cleared
  }

  /// What the first entries, which every member writes itself, have for a term. Leaders have later ones.
  private static let bootstrapTerm: Term = 1

  private let member: MemberID
  /// Of the members that are known at the start.
  private let urls: [MemberID: [String]]
  private let raft: Inbox<RaftInput>
  private let fatal: FatalExit
  private let peers = Mutex<PeerTransport?>(nil)
  private let isOver = Atomic(false)
  private let candidates = Mutex<[MemberID: Candidate]>([:])
  private let publishes = Atomic(false)

  /// Nil for a member that has data, or is alone.
  init?(_ wiring: MemberWiring, _ raft: Inbox<RaftInput>) {
    let storage = wiring.storage
    guard storage.isNew, storage.joins.isEmpty, storage.confState.voters.count > 1 else {
      return nil
    }
    member = storage.member
    urls = Dictionary(
      storage.membership.peers(beside: storage).map { ($0.id, $0.urls) },
      uniquingKeysWith: { first, _ in first })
    self.raft = raft
    fatal = wiring.fatal
  }

  /// Before anybody is connected.
  func start(asking peers: PeerTransport) { self.peers.withLock { $0 = peers } }

  /// A connection to a member stands.
  func connected(_ member: MemberID) {
    guard !isOver.load(ordering: .relaxed) else { return }
    let isNew = candidates.withLock { candidates in
      guard candidates[member] == nil else { return false }
      candidates[member] = .asked(waiting: [])
      return true
    }
    if isNew { ask(member) }
  }

  /// What may go on to Raft at once.
  func pass(_ messages: [Message]) -> [Message] {
    guard !isOver.load(ordering: .relaxed), messages.contains(where: Self.asksForOldClustersVote)
    else { return messages }
    return messages.filter { !Self.asksForOldClustersVote($0) || !waits($0) }
  }

  private static func asksForOldClustersVote(_ message: Message) -> Bool {
    (message.kind == .vote || message.kind == .preVote) && message.logTerm > bootstrapTerm
  }

  private func waits(_ request: Message) -> Bool {
    let (waits, isNew) = candidates.withLock { candidates in
      switch candidates[request.from] {
      case .cleared: return (false, false)
      case .asked:
        // The newest counts: a candidate repeats itself.
        candidates[request.from] = .asked(waiting: [request])
        return (true, false)
      case nil:
        candidates[request.from] = .asked(waiting: [request])
        return (true, true)
      }
    }
    if isNew { ask(request.from) }
    return waits
  }

  private func ask(_ other: MemberID) {
    // One that came later has an address that this member does not know yet.
    guard let url = urls[other]?.first else { return answered(other, knowsUs: false) }
    guard let peers = peers.withLock({ $0 }) else { return answered(other, knowsUs: nil) }
    peers.get(url, path: "/members") { [self] result in
      let answer = try? result.get()
      answered(
        other,
        knowsUs: answer?.status == 200 ? BootstrapProbe.knows(member, in: answer?.body ?? []) : nil)
    }
  }

  /// - Parameter knowsUs: whether the other's list has this member with addresses for clients, which only a
  ///   member that has served makes known; nil if there was no answer.
  private func answered(_ other: MemberID, knowsUs: Bool?) {
    // From the moment on at which it makes itself known, being known says nothing about a former life.
    if knowsUs == true, !publishes.load(ordering: .relaxed) {
      fatal.end(BootstrapProbe.secondLife(of: member))
    }
    let waiting = candidates.withLock { candidates -> [Message] in
      guard case .asked(let waiting) = candidates[other] else { return [] }
      // Without an answer the next request asks again.
      candidates[other] = knowsUs == nil ? nil : .cleared
      return knowsUs == nil ? [] : waiting
    }
    if !waiting.isEmpty { raft.send(.messages(waiting)) }
  }

  /// This member is about to make itself known.
  func willPublish() { publishes.store(true, ordering: .relaxed) }

  /// The member has everything that the cluster had when it made itself known.
  func joined() { isOver.store(true, ordering: .relaxed) }
}
