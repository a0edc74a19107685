import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusCompatibility
import RaftActor
import StoreActor

/// Members of different releases, which publish themselves and decide the cluster version.
extension AutopilotWorld {
  /// A cluster is founded beside a silent member, which starts late. Then it is upgraded.
  func runVersions() throws {
    options.heal()
    let releases = [
      Release(3, 4, 23), Release(3, 5, 1), Release(3, 5, 30), Release(3, 6, 11), .ownRules,
    ]
    for number in 0..<draw(3...5) {
      let machine = install()
      (machine.flags.isAutomatic, machine.hasProxy, machine.distance) = (
        false, number == 0, delay(40_000)
      )
      machine.release = releases[draw(0...4)]
    }
    let founders = machines.dropFirst()
    start(machines[1], after: 0)
    try wait("the first founder does not start") { machines[1].member != nil }
    for machine in founders { start(machine, after: delay(2_000_000)) }
    try wait("the founders elect no leader") { leader != nil }
    try wait("a silent peer keeps the founders from serving", within: 3 * options.requestTimeout) {
      founders.allSatisfy { $0.member?.isServing == true }
    }
    start(machines[0], after: 0)
    try awaitVersions()
    for machine in machines.shuffled(using: &random) {
      (machine.release, machine.hasProxy) = (.ownRules, chance(1, of: 2))
      restart(machine)
      try awaitVersions()
    }
  }

  private func awaitVersions() throws {
    let oldest = machines.map(\.release).min() ?? .ownRules
    try wait("the cluster does not follow its oldest member, \(oldest)") {
      machines.allSatisfy { $0.member?.isServing == true }
        && oracle.membership.versions.decidedVersion == oldest.withoutPatch
        && oracle.membership.versions.applyRules == oldest.behaviour
    }
  }

  func propose(
    _ announcement: EncodedAnnouncement, id: UInt64, _ process: SimulatedProcess,
    _ member: Machine.Member
  ) throws {
    if plant == .silentPeerAwaited, process.respondedURLs.count < machines.count - 1 { return }
    let (kind, payload) = (announcement.kind, announcement.payload)
    _ = member.core.propose([
      announcement.legacy?.entry(id: id, repeating: kind, payload)
        ?? InternalRequestEnvelope.wrap(kind, payload: payload, requestID: id)
    ])
    try deliverEffects(process.machine, member)
  }

  func applyAnnouncement(_ entry: Entry, _ machine: Machine, _ member: Machine.Member) throws {
    guard case .request(let envelope)? = try? EntryPayload(entry.data) else { return }
    member.announcements.remove(envelope.requestID)
    let hasLegacyForm = entry.data.first.map { $0 >> 3 } == 2
    try require(
      machine.release >= Release(3, 5) || hasLegacyForm, .versions,
      "\(machine.name) runs etcd 3.4, and cannot apply entry \(entry.index)")
    member.membership.follow(entry, maxLearners: machine.flags.maxLearners)
    try require(
      member.membership.versions.decidedVersion ?? machine.release <= machine.release, .versions,
      "the cluster version is above that of \(machine.name)")
  }
}
