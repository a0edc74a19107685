import ApusBase
import Testing

@testable import ApusAutopilot

@Suite struct ApplicantTests {
  private var first = Applicant(settings: settings("a"), ticket: Ticket(), seed: 1)
  private var now = Instant.zero

  private func blank(
    _ flags: AutopilotSettings, ticket: Ticket = Ticket(), seed: UInt64
  ) -> [String: Report] {
    [flags.address.peerURLs[0]: Applicant(settings: flags, ticket: ticket, seed: seed).report]
  }

  private var others: [String: Report] { with(c: blank(settings("c"), seed: 3)) }

  private func with(c: [String: Report]) -> [String: Report] {
    blank(settings("b"), seed: 2).merging(c) { $1 }
  }

  /// The last decision of the given number of rounds, one per second.
  private mutating func decide(_ responses: [String: Report], rounds: Int = 10)
    -> Applicant.Decision?
  {
    var decision: Applicant.Decision?
    for _ in 0..<rounds {
      now = now + .seconds(1)
      _ = first.beginRound(now: now)
      decision = first.endRound(responses: responses, now: now)
    }
    return decision
  }

  private func member(_ view: ClusterView) -> [String: Report] {
    ["b": Autopilot(settings: settings("b")).report(Observation(id: 2, view: view))]
  }

  @Test mutating func foundingNeedsEveryFounderBlankWithTheSameFlags() {
    #expect(decide([:]) == .wait(.founders))
    #expect(decide(with(c: [:])) == .wait(.founders))
    var rejoining = Ticket()
    rejoining.knowsCluster = true
    #expect(decide(with(c: blank(settings("c"), ticket: rejoining, seed: 3))) == .wait(.cluster))
    #expect(
      decide(with(c: blank(settings("c", listed: ["a", "c"]), seed: 3))) == .wait(.foundersDiffer))
    guard case .found(let view, let id) = decide(others) else {
      Issue.record("no cluster was founded")
      return
    }
    #expect(view.members.map(\.name).sorted() == ["a", "b", "c"] && id == first.ticket.id)
  }

  @Test mutating func theFirstVoterFoundsEvenIfALearnerComesBeforeIt() {
    first = Applicant(settings: settings("b"), ticket: Ticket(), seed: 2)
    let learner = Applicant(settings: settings("a"), ticket: Ticket(), asksForVote: false, seed: 1)
    var responses = blank(settings("c"), seed: 3)
    responses["http://a:2380"] = learner.report
    guard case .found(let view, _) = decide(responses) else {
      Issue.record("no cluster was founded")
      return
    }
    #expect(view.members.map(\.name).sorted() == ["b", "c"])
  }

  @Test mutating func aFounderThatChangesItsDiskRestartsTheWait() {
    for seed in 3..<10 as Range<UInt64> {
      #expect(decide(with(c: blank(settings("c"), seed: seed)), rounds: 2) == .wait(.founders))
    }
  }

  @Test mutating func aClusterThatWasSeenIsNeverForgotten() {
    #expect(decide(member(view())) == .wait(.quorum))
    first = Applicant(settings: settings("a"), ticket: first.ticket, seed: 4)
    #expect(decide(others) == .wait(.cluster))
  }

  @Test mutating func aCallFromAnUnlistedMemberPreventsFounding() {
    first = Applicant(settings: settings("a", listed: ["a"]), ticket: Ticket(), seed: 1)
    first.called(byMemberAt: ["http://z:2380"], now: now)
    let urls = first.beginRound(now: now)
    #expect(urls == ["http://z:2380"])
    #expect(decide([:], rounds: 5) == .wait(.cluster))
  }

  @Test mutating func aCopiedTicketNeverReusesAnID() {
    let id = first.ticket.id
    #expect(Applicant(settings: settings("b"), ticket: first.ticket, seed: 5).ticket.id != id)
    var used = view()
    used.members[0].id = id
    #expect(decide(member(used)) == .wait(.quorum))
    #expect(first.ticket.id != id)
  }

  /// Its entries would differ from those that the other founders have written.
  @Test mutating func aLateFounderDoesNotWriteAListThatHasChanged() {
    guard case .found(var view, let id) = decide(others),
      let slot = view.members.firstIndex(where: { $0.name == "c" })
    else {
      Issue.record("no cluster was founded")
      return
    }
    #expect(decide(member(view)) == .found(view, as: id))
    view.members[slot].peerURLs = ["http://moved:2380"]
    #expect(decide(member(view)) == .join(view, as: id))
  }
}
