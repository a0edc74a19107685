import ApusBase
import ApusPeerTransport
import RaftActor
import Testing

@testable import ApusAutopilot

@Suite struct LeadershipTests {
  private func flags(_ name: String, priority: Int) -> AutopilotSettings {
    var flags = settings(name)
    (flags.priority, flags.isAutomatic) = (priority, false)
    return flags
  }

  @Test func theHighestPriorityThatKeepsUpGetsTheLeadership() {
    var scene = Scene(flags("a", priority: 1))
    scene.followers = [2: flags("b", priority: 2), 3: flags("c", priority: 3)]
    var withStalledDisk = scene
    withStalledDisk.stalled = [3]
    #expect(scene.run(seconds: 5).first == move(to: 3, .priority))
    #expect(withStalledDisk.run(seconds: 5).first == move(to: 2, .priority))
  }

  @Test func anUnfitMemberIsPassedOverUntilItHasRecovered() {
    var scene = Scene(flags("a", priority: 1))
    scene.followers = [2: flags("b", priority: 1)]
    scene.unfit = [2, 3]
    #expect(scene.run(seconds: 1).isEmpty && scene.leader.unfitToLead == [2])
    scene.followers[3] = flags("c", priority: 3)
    #expect(scene.run(seconds: 20).isEmpty && scene.leader.unfitToLead == [2, 3])
    scene.unfit = []
    #expect(scene.run(seconds: 5).first == move(to: 3, .priority))
    #expect(scene.leader.unfitToLead.isEmpty)
  }

  @Test func equalPrioritiesMoveNothing() {
    var scene = Scene(flags("a", priority: 0))
    scene.followers = [2: flags("b", priority: 0), 3: flags("c", priority: 0)]
    #expect(scene.run(seconds: 20).isEmpty)
  }

  @Test func priorityZeroYieldsAtOnce() {
    var scene = Scene(flags("a", priority: 0))
    scene.followers = [2: flags("b", priority: 1)]
    #expect(scene.run(seconds: 1) == [move(to: 2, .priority)])
  }

  @Test func failingTransfersBackOff() {
    var scene = Scene(flags("a", priority: 1))
    scene.followers = [2: flags("b", priority: 2)]
    // After about 2, 6, 14, 30 and 62 seconds.
    #expect(scene.run(seconds: 100).count == 5)
  }

  @Test func aSlowDiskMovesNothingWhileItIsHidden() {
    var scene = regions()
    (scene.observation.slowness, scene.observation.delays) = (.disk, [.disk: 3000])
    #expect(scene.run(seconds: 30).isEmpty)
    scene.observation.reserve = .full(isDraining: true)
    #expect(scene.run(seconds: 1) == [move(to: 3, .slowWAL)])
  }

  @Test func amongSlowDisksOnlyALeaderThatCannotGoOnHandsOver() {
    var scene = regions()
    (scene.lagTicks, scene.observation.reserve) = (11, .full(isDraining: false))
    scene.followers[3]?.priority = 2
    #expect(scene.run(seconds: 30).isEmpty)
    scene.observation.reserve = .timedOut
    #expect(scene.run(seconds: 3) == [move(to: 3, .stalledWAL), move(to: 2, .stalledWAL)])
  }

  @Test func aStarvedLeaderHandsOverOnlyIfCommitsGetFaster() {
    var scene = regions()
    starve(&scene, milliseconds: 100)
    var (onlyFar, withoutReserve, pinned) = (scene, scene, regions(handsOver: false))
    onlyFar.unfit = [3]
    withoutReserve.silent = [2]
    starve(&pinned, milliseconds: 100)
    #expect(scene.run(seconds: 1) == [move(to: 3, .slowness)])
    for var each in [onlyFar, withoutReserve, pinned] { #expect(each.run(seconds: 30).isEmpty) }
  }

  @Test func aDistantLeaderHandsOverUnlessItIsWanted() {
    var (scene, preferred) = (regions(), regions(priority: 2))
    (scene.observation.leadingDelay, preferred.observation.leadingDelay) = (80, 80)
    var chosen = scene
    chosen.observation.isChosen = true
    #expect(scene.run(seconds: 9).isEmpty && scene.run(seconds: 2) == [move(to: 3, .distance)])
    #expect(preferred.run(seconds: 30).isEmpty && chosen.run(seconds: 30).isEmpty)
  }

  @Test func anOperatorsChoiceHoldsUntilTheMemberBeginsToStandStill() {
    var scene = regions()
    (scene.observation.isChosen, scene.observation.reserve) = (true, .full(isDraining: true))
    var chosenStarved = scene
    starve(&chosenStarved, milliseconds: 300)
    scene.observation.slowness = .disk
    #expect(scene.run(seconds: 30).isEmpty && chosenStarved.run(seconds: 30).isEmpty)
    starve(&scene, milliseconds: 300)
    #expect(scene.run(seconds: 1) == [move(to: 3, .slowness)])
  }

  @Test func slowDisksAreRememberedBetweenRareWrites() {
    var scene = regions(priority: 0)
    scene.delays = [2: [.disk: 3000], 3: [.disk: 3000]]
    #expect(scene.run(seconds: 10).isEmpty)
  }

  @Test func syncsCountForTheLeaderAsForItsSuccessor() {
    var scene = regions()
    scene.delays = [2: [.network: 1, .disk: 45], 3: [.network: 1, .disk: 45]]
    scene.observation.leadingDelay = 80
    #expect(scene.run(seconds: 11).count == 1)
  }

  @Test func stalledStoresPassTheLeadershipOnEverMoreSlowly() {
    var scene = regions()
    scene.observation.isStoreStalled = true
    #expect(scene.run(seconds: 20).count == 3)
  }

  @Test func aFullLeaderNeedsAQuorumWithSpace() {
    var scene = regions()
    (scene.observation.hasSpace, scene.full) = (false, [2])
    #expect(scene.run(seconds: 10).isEmpty)
    scene.full = []
    scene.followers[3]?.priority = 0
    #expect(scene.run(seconds: 3).first == move(to: 2, .fullDisk))
  }

  @Test func aDamagedLeaderTriesTheVotersInTurn() {
    var scene = regions()
    scene.observation.needsRepair = true
    #expect(scene.run(seconds: 3) == [move(to: 3, .damage), move(to: 2, .damage)])
  }

  @Test func aLeaderThatStopsTakesTheBestVoterThatThereIs() {
    func successor(_ change: (inout Scene) -> Void) -> MemberID? {
      var scene = regions()
      change(&scene)
      _ = scene.run(seconds: 1)
      // A quorum check has just begun, and only one member has responded.
      scene.observation.progress[3]?.isActive = false
      return scene.leader.replaceLeader(scene.observation, now: scene.now)?.successor
    }
    #expect(successor { _ in } == 3)
    #expect(successor { $0.followers[3]?.priority = 0 } == 2)
    #expect(successor { $0.unfit = [3] } == 2)
    #expect(successor { $0.unfit = [2, 3] } == 3)
    #expect(successor { $0.silent = [2, 3] } == nil)
  }

  @Test(arguments: [0, 1]) func aFollowerOffersItselfUnlessItsPriorityIsZero(priority: Int) {
    var follower = Autopilot(settings: flags("b", priority: priority))
    let offer = follower.replaceLeader(Observation(id: 2, view: view(), leader: 1), now: .zero)
    #expect(offer?.successor == (priority == 0 ? nil : 2))
  }

  @Test func aReportWithARetiredFieldIsUnderstood() {
    let report = Autopilot(settings: settings("a")).report(Observation(id: 1, view: view()))
    let json = String(decoding: report.peerJSON, as: UTF8.self)
    let older = json.replacing(#""canLead""#, with: #""hasLaggingWatchers":true,"canLead""#)
    #expect(older != json && Report(json: Bytes(older.utf8)) == report)
  }

  /// Member 2 is 80 ms away from the others.
  private func regions(priority: Int = 1, handsOver: Bool = true) -> Scene {
    var own = flags("a", priority: priority)
    own.handsOver = handsOver
    var scene = Scene(own)
    scene.followers = [2: flags("b", priority: 1), 3: flags("c", priority: 1)]
    scene.delays = [2: [.network: 80, .disk: 2], 3: [.network: 1, .disk: 2]]
    scene.observation.roundTrips = [2: 80, 3: 1]
    return scene
  }

  private func starve(_ scene: inout Scene, milliseconds: Int) {
    scene.observation.slowness = .cpu
    scene.observation.delays = [.cpu: milliseconds]
    scene.observation.leadingDelay = milliseconds
  }

  private func move(to successor: MemberID, _ reason: LeadershipMove.Reason) -> Autopilot.Action {
    .move(LeadershipMove(successor: successor, reason: reason))
  }
}
