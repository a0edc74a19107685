import ApusBase
import ApusDiagnosis
import RaftActor
import StoreActor

/// Puts the steps of elections into words, and measures how long commits pause.
struct ElectionEvents {
  private let member: MemberID
  private let tickInterval: Duration
  private let electionTimeout: Duration
  /// Why the last leader was lost, and since when it cannot have committed anything here.
  private var loss: (cause: String, since: Instant)?
  /// The term of the last leader that this member has known.
  private var ledTerm: Term = 0
  private var ranAt: Instant?
  /// The last time in which the event loop did not run. Raft counts no ticks then.
  private var stall: Range<Instant>?

  init(member: MemberID, tickInterval: Duration, electionTimeout: Duration) {
    (self.member, self.tickInterval, self.electionTimeout) = (member, tickInterval, electionTimeout)
  }

  var awaitsCommit: Bool { loss != nil }

  /// Must be called with each tick, and before notes are written.
  mutating func noticeStall(now: Instant, _ log: inout EventLog) {
    guard let last = exchange(&ranAt, with: now), now > last + electionTimeout else { return }
    stall = last..<now
    log.write(.stall, "did not run for \(Self.text(now - last))", pause: now - last)
  }

  mutating func write(_ note: ElectionNote, to log: inout EventLog) {
    switch note {
    case .lost(let leader, let reason):
      var (cause, silence) = explain(reason, of: leader, log)
      // After a stall, an election timeout has yet to pass, which may be twice as long as the least.
      if let stall = stall.take(), Instant.now < stall.upperBound + electionTimeout * 3 {
        let length = Self.text(stall.upperBound - stall.lowerBound)
        cause = "\(log.name(member)) did not run for \(length), and then \(cause)"
        silence = Instant.now - stall.lowerBound
      }
      loss = (cause, loss?.since ?? .now - silence)
      log.role = .leaderless
      let verb = leader == member ? "steps down" : "lost its leader"
      log.write(.leader, "\(verb), because \(cause)")
    case .campaigned(let term, isPreVote: true):
      log.write(.campaign, "asks for pre-votes for term \(term)")
    case .campaigned(let term, isPreVote: false):
      log.role = .candidate
      log.write(.campaign, "campaigns in term \(term)")
    case .voted(let candidate, let term):
      log.role = .leaderless
      log.write(.vote, "votes for \(log.name(candidate)) in term \(term)")
    // This request has waited in a socket until after the election that it was for.
    case .refused(let candidate, let term, _, .hasLeader(let leader))
    where candidate == leader && term <= ledTerm:
      break
    case .refused(let candidate, let term, let isPreVote, let reason):
      log.write(
        .vote,
        "refuses \(log.name(candidate)) a \(isPreVote ? "pre-vote" : "vote") for term \(term), "
          + "because \(explain(reason, log))")
    case .won(let term, let voters):
      let names = voters.map(log.name).sorted().joined(separator: ", ")
      (log.role, ledTerm) = (.leader, term)
      let cause = loss.map { ", after \($0.cause)" } ?? ""
      log.write(.leader, "leads in term \(term), elected by \(names)\(cause)")
    case .follows(let leader, let term):
      let isLearner = log.members.contains { $0.id == member && $0.isLearner }
      log.role = isLearner ? .learner : .follower
      log.write(.leader, "follows \(log.name(leader)) in term \(term)")
      // The same leader has gone on, and an idle one commits nothing that would end the pause.
      if exchange(&ledTerm, with: term) == term { loss = nil }
    }
  }

  /// A new leader's first entry ends the pause.
  mutating func committed(in term: Term, _ log: inout EventLog) {
    guard let since = loss?.since, term >= ledTerm,
      [.leader, .follower, .learner].contains(log.role)
    else { return }
    let pause = Instant.now - since
    loss = nil
    log.write(.commits, "commits again after \(Self.text(pause))", pause: pause)
  }

  private func explain(_ loss: ElectionNote.Loss, of leader: MemberID, _ log: EventLog)
    -> (cause: String, silence: Duration)
  {
    let name = log.name(leader)
    switch loss {
    // One tick of silence is normal between two heartbeats.
    case .gone(let ticks):
      return ("\(name) closed its connections", tickInterval * max(0, ticks - 1))
    case .silent(let ticks):
      return ("\(name) was silent for \(Self.text(tickInterval * ticks))", tickInterval * ticks)
    case .noQuorum:
      return ("no majority answered \(name) for \(Self.text(electionTimeout))", electionTimeout)
    case .handover(let successor, let byOperator):
      let request = byOperator ? " at an operator's request" : ""
      return ("\(name) handed over to \(log.name(successor))\(request)", .zero)
    case .newerTerm(let term, let sender):
      return ("\(log.name(sender)) reported term \(term)", .zero)
    }
  }

  private func explain(_ refusal: ElectionNote.Refusal, _ log: EventLog) -> String {
    switch refusal {
    case .hasLeader(member): "it leads"
    case .hasLeader(let leader): "it still hears from \(log.name(leader))"
    case .hasVoted(member): "it has voted for itself"
    case .hasVoted(let other): "it has voted for \(log.name(other))"
    case .hasNewerLog: "its own Raft log is newer"
    case .isInTerm(let term): "it is already in term \(term)"
    }
  }

  private static func text(_ time: Duration) -> String { NumberText.time(seconds: time.inSeconds) }
}
