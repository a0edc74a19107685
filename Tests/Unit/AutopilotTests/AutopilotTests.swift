import ApusBase
import Testing

@testable import ApusAutopilot

@Suite struct MembershipDecisionTests {
  private let c = view().members[2]

  @Test func aSilentMemberIsRemovedOnlyWhenItsSuccessorResponds() {
    var scene = Scene()
    scene.silent = [3]
    #expect(scene.run(seconds: 100).isEmpty)
    scene.start(settings("c"))
    scene.isApplicantReachable = false
    #expect(scene.run(seconds: 10).isEmpty)
    #expect(scene.applicant?.obstacle == .unreachable)
    scene.isApplicantReachable = true
    #expect(scene.run(seconds: 2).first == .change(.remove(c, .replaced)))
  }

  @Test func nothingChangesInManualModeOrDuringAnotherChange() {
    var manual = settings("a")
    manual.isAutomatic = false
    var unsettled = Scene()
    unsettled.observation.isSettled = false
    for var scene in [Scene(manual), unsettled] {
      scene.silent = [3]
      scene.start(settings("c"))
      #expect(scene.run(seconds: 10).isEmpty)
    }
  }

  @Test func aNamesakeAtAnotherURLWaitsLongerThanARestartTakes() {
    var flags = settings("a")
    flags.verifiesPeers = true
    var scene = Scene(flags)
    var namesake = settings("c")
    namesake.address = MemberAddress(name: "c", peerURLs: ["http://elsewhere:2380"])
    scene.start(namesake)
    #expect(scene.run(seconds: 40).isEmpty)
    scene.silent = [3]
    #expect(scene.run(seconds: 25).isEmpty)
    #expect(scene.applicant?.obstacle == .nameInUse)
    #expect(scene.run(seconds: 10).first == .change(.remove(c, .replaced)))
  }

  @Test func aRemovedHostNeitherReplacesNorDisplacesItsNamesake() {
    var flags = settings("a")
    flags.verifiesPeers = true
    var scene = Scene(flags)
    var retired = settings("c")
    retired.address = MemberAddress(name: "c", peerURLs: ["http://retired:2380"])
    scene.observation.view.barredNames = ["c=http://retired:2380"]
    scene.silent = [3]
    scene.start(retired)
    #expect(scene.run(seconds: 40).isEmpty)
    #expect(scene.applicant?.obstacle == .removed)
    scene.laterRequest = scene.applicant?.report
    scene.start(settings("c"))
    #expect(scene.run(seconds: 10).first == .change(.remove(c, .replaced)))
  }

  @Test func withoutCertificatesARunningMemberMustListTheNewcomer() {
    var scene = Scene()
    scene.start(settings("d", listed: ["a", "b", "c", "d"]))
    #expect(scene.run(seconds: 10).isEmpty)
    #expect(scene.applicant?.obstacle == .notAllowed)
    scene.followers[2] = settings("b", listed: ["a", "b", "c", "d"])
    let added = ClusterView.Member(
      id: scene.applicant?.ticket.id ?? 0, address("d"), isLearner: true)
    #expect(scene.run(seconds: 3).first == .change(.add(added)))
  }

  @Test func aFutureVoterExceedsTheLearnerLimitOnlyIfAllMembersAcceptThat() {
    let names = ["a", "b", "c", "d"]
    var scene = Scene(settings("a", listed: names))
    scene.observation.view.members[2].isLearner = true
    scene.followers[2] = settings("b")
    scene.start(settings("d", listed: names))
    #expect(scene.run(seconds: 3).isEmpty)
    var unanswered = scene
    let voter = ClusterView.Member(
      id: scene.applicant?.ticket.id ?? 0, address("d"), isLearner: false)
    #expect(unanswered.run(seconds: 10).first == .change(.add(voter)))
    scene.followers[3] = settings("c")
    let added = ClusterView.Member(
      id: scene.applicant?.ticket.id ?? 0, address("d"), isLearner: true)
    #expect(scene.run(seconds: 3).first == .change(.add(added, isExtra: true)))
  }

  @Test(arguments: [true, false]) func aHigherLimitIsNotUsedIfASilentMemberMayBeEtcd(may: Bool) {
    let names = ["a", "b", "c", "d"]
    var flags = settings("a", listed: names)
    flags.maxLearners = 2
    var scene = Scene(flags)
    scene.observation.view.members[2].isLearner = true
    scene.observation.mayHaveEtcd = may
    scene.start(settings("d", listed: names))
    let added = ClusterView.Member(
      id: scene.applicant?.ticket.id ?? 0, address("d"), isLearner: !may)
    #expect(scene.run(seconds: 13).first == .change(.add(added)))
  }

  @Test(arguments: [true, false]) func aLearnerRegainsItsPlaceBesideEtcd(isLimitFixed: Bool) {
    let names = ["a", "b", "c", "d"]
    var flags = settings("a", listed: names)
    flags.maxLearners = 2
    var scene = Scene(flags, view(names))
    for slot in [2, 3] { scene.observation.view.members[slot].isLearner = true }
    scene.observation.mayHaveEtcd = true
    scene.observation.isLearnerLimitFixed = isLimitFixed
    scene.silent = [4]
    scene.start(settings("d", listed: names))
    let first = scene.run(seconds: 13).first
    let former = scene.observation.view.members.removeLast()
    #expect(first == (isLimitFixed ? nil : .change(.remove(former, .replaced))))
    let added = ClusterView.Member(
      id: scene.applicant?.ticket.id ?? 0, address("d"), isLearner: true)
    #expect(scene.run(seconds: 3).first == (isLimitFixed ? nil : .change(.add(added))))
  }

  @Test func aMemberDoesNotLeaveAtTheCostOfTheQuorum() {
    var scene = Scene()
    scene.followers[3] = settings("c")
    scene.followers[3]?.leaving = ["c"]
    scene.stalled = [2]
    // A new leader does not blame members that it has hardly seen.
    #expect(scene.run(seconds: 1).isEmpty && scene.leader.waiting?.obstacle == .admission)
    #expect(scene.run(seconds: 10).isEmpty)
    #expect(scene.leader.waiting?.obstacle == .unhealthy)
    scene.stalled = []
    #expect(scene.run(seconds: 5).first == .change(.remove(c, .leaving)))
  }

  @Test func theLeadersListRemovesOnlyAMemberThatIsGone() {
    var flags = settings("a")
    flags.leaving = ["c"]
    var scene = Scene(flags)
    #expect(scene.run(seconds: 40).isEmpty)
    scene.silent = [3]
    #expect(scene.run(seconds: 25).isEmpty)
    #expect(scene.run(seconds: 10).first == .change(.remove(c, .leaving)))
  }

  @Test(arguments: [true, false]) func onlyALearnerThatAskedIsPromoted(asksForVote: Bool) {
    var generator = SeededGenerator(seed: 1)
    let id = ChosenID.member(asksForVote: asksForVote, using: &generator)
    let learner = ClusterView.Member(id: id, address("d"), isLearner: true)
    var scene = Scene()
    scene.observation.view.members.append(learner)
    scene.stalled = [id]
    #expect(scene.run(seconds: 10).isEmpty)
    scene.stalled = []
    #expect(scene.run(seconds: 5).first == (asksForVote ? .change(.promote(learner)) : nil))
  }
}
