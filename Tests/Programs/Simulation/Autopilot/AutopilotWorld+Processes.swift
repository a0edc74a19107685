import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

/// What a running member does around the code under test.
extension AutopilotWorld {
  func startMember(_ process: SimulatedProcess, _ data: MemberFiles, told: [MemberRecord] = [])
    throws
  {
    let machine = process.machine
    note(machine, "runs as \(data.id.hex)")
    (machine.data, machine.ticket, machine.start) = (data, nil, nil)
    machine.data?.retirement = nil
    var settings = RaftCore.Configuration(
      id: data.id, electionTicks: options.electionTicks, preVote: options.preVote)
    settings.session = random.next()
    settings.maxApplyAheadBytes = .max
    settings.maxApplyAheadTicks = Int(options.requestTimeout) / 1000 / options.tick
    var start = StartingPoint(
      member: data.id, applied: data.stored.lineage, data.stored.membership, entries: data.entries,
      hardState: data.hardState, told: told)
    machine.data?.forceMark =
      machine.hasForceFlag ? ForceFlag.Mark(process.configuration, start) : nil
    start.contradiction = data.contradiction
    if data.readableWAL?.isAtFounding == true, data.entries.count > 1 {
      let empty = KeyValueHash(hash: 0, revision: 1, compactRevision: 0)
      let initial = FoundingData(hash: empty, hasLeases: false, fingerprint: 0)
      start.founding = Founding(of: data.id, with: initial, data.hardState)
    }
    start.introduce(process.configuration, in: &settings)
    let core = RaftCore(
      configuration: settings,
      hardState: data.hardState, snapshot: SnapshotMetadata(), entries: data.entries,
      applied: data.stored.lineage.index, confState: data.stored.membership.confState,
      generator: SeededGenerator(seed: random.next()))
    let member = Machine.Member(
      core: core, data, peers: start.peers, syncTimer: SyncTimer { process.now })
    let host = SimulatedMemberHost(process: process, member: member, owner: data.owner)
    let peerGuard = PeerGuard(start, host: host, runtime: process)
    let damage = DamageMonitor(host: host, disk: host, kin: peerGuard, runtime: process)
    let autopilot = AutopilotRunner(
      process.settings, host: host, metrics: machine.metrics.autopilot, runtime: process,
      needsRepair: { damage.assumeIsolated { $0.needsRepair } })
    let publisher = Publisher(host: host, peerGuard: peerGuard, runtime: process)
    (machine.member, machine.actors) = (member, (peerGuard, damage, autopilot, publisher))
    process.spawn { try await publisher.run() }
    process.spawn { try await peerGuard.run() }
    process.spawn { try await damage.run() }
    process.spawn { try await autopilot.run() }
    try tick(machine, member)
  }

  private func tick(_ machine: Machine, _ member: Machine.Member) throws {
    after(UInt64(options.tick) * 1000, in: machine) { [self] in try tick(machine, member) }
    member.ticks += 1
    member.core.tick(unlikely: member.unfitToLead)
    if member.ticks % 40 == 0 { probePeers(machine, member) }
    if member.core.role == .leader, chance(1, of: 3) {
      _ = member.core.propose([[0] + random.next().bigEndianBytes])
    }
    try deliverEffects(machine, member)
    if let change = plantedChange(by: member) {
      try propose(change, checkedAt: member.core.applied, machine, member)
    }
    try require(
      oracle.mayHaveForked || machine.metrics.damage.historiesDiffer.value == 0,
      .logMatching, "\(machine.name) takes a member of its own history for a stranger")
    if member.ticks % 3 == 0 {
      machine.data?.stored = (member.lineage, member.membership)
      dialPeers(machine, member)
    }
    try deliverEffects(machine, member)
  }

  /// A stream request tells a process without data that a cluster exists, and its response tells a
  /// member that it was removed.
  private func dialPeers(_ machine: Machine, _ member: Machine.Member) {
    let (id, cluster, run) = (member.core.id, machine.data?.cluster, machine.run)
    for target in member.peers.peers(of: member.membership) where target.id != id {
      guard let peer = machines.first(where: { [$0.url] == target.urls }) else { continue }
      send(from: machine, to: peer) { [self, urls = [machine.url]] in
        peer.start?.assumeIsolated { $0.called(byMemberAt: urls) }
        guard let called = peer.member, machine.run == run else { return }
        let isOfOtherCluster = peer.data?.cluster != cluster
        if !isOfOtherCluster, called.membership.removed.contains(id) {
          send(from: peer, to: machine) { [self] in rejoin(machine, .removed) }
        } else if called.membership[id: id] == nil {
          peerGuard(of: peer)?.assumeIsolated {
            $0.called(by: id, at: urls, isOfOtherCluster: isOfOtherCluster)
          }
        } else if !isOfOtherCluster, called.connections.updateValue(run, forKey: id) != run {
          peerGuard(of: peer)?.assumeIsolated { $0.examine(id) }
          peer.actors?.publisher.assumeIsolated { $0.handle(.linkChanged(id)) }
        }
      }
    }
  }

  private func probePeers(_ machine: Machine, _ member: Machine.Member) {
    for id in member.membership.members.map(\.id) where id != member.core.id {
      guard let peer = homes[id], peer.member != nil, peer.side == machine.side else {
        member.roundTrips[id] = nil
        continue
      }
      send(from: machine, to: peer) { [self, start = instant] in
        send(from: peer, to: machine) { [self] in
          member.roundTrips[id] = (member.roundTrips[id] ?? []).suffix(1) + [instant - start]
        }
      }
    }
  }

  private func peerGuard(of machine: Machine) -> PeerGuard? {
    plant == .strangerObeyed ? nil : machine.actors?.peerGuard
  }

  func propose(
    _ change: MembershipChange, checkedAt index: LogIndex, _ machine: Machine,
    _ member: Machine.Member
  ) throws {
    note(machine, "proposes \(change)")
    let responsive = member.heardAt.filter { now - $0.value < 4 * options.electionTimeout }
    try oracle.check(
      change, of: member.membership, responsive: Set(responsive.keys).union([member.core.id]),
      among: machines)
    var entry = planted(change)
    entry.id = random.next()
    _ = member.core.proposeConfChange(entry.encoded(), checkedAt: index)
    try deliverEffects(machine, member)
  }

  // MARK: - Raft

  func deliverEffects(_ machine: Machine, _ member: Machine.Member) throws {
    while let effects = member.core.takeEffects() {
      if let first = effects.entries.first {
        machine.data?.entries.replaceSubrange(Int(first.index - 1)..., with: effects.entries)
      }
      if let state = effects.hardState { machine.data?.hardState = state }
      if effects.softState?.leader ?? 0 != 0 {
        machine.actors?.peerGuard.assumeIsolated { $0.foundLeader() }
      }
      if effects.softState?.role == .candidate { member.stoodAt = now }
      if let state = effects.softState, state.role == .leader {
        note(machine, "leads term \(state.term)")
        counts.elections += 1
        try oracle.elected(member.core.id, in: state.term, log: machine.data?.entries ?? [])
      }
      for entry in effects.committed { try apply(entry, machine, member) }
      if effects.softState != nil || effects.committed.contains(where: { $0.data.first != 0 }) {
        machine.actors?.publisher.assumeIsolated { $0.handle(.tick) }
      }
      for message in effects.sendNow { send(message, from: machine) }
      if effects.mustSync { member.syncTimer.asked(effects.sequence) }
      member.unsynced.append((effects.sequence, effects.mustSync, effects.sendAfterSync))
      if member.unsynced.count == 1 { sync(machine, member) }
    }
  }

  /// One sync covers all waiting batches. This layer has no power cuts, so the files have them already.
  private func sync(_ machine: Machine, _ member: Machine.Member) {
    func release(_ count: Int) {
      for message in member.unsynced.prefix(count).flatMap(\.messages) {
        send(message, from: machine)
      }
      member.unsynced.removeFirst(count)
    }
    release(member.unsynced.prefix { !$0.mustSync }.count)
    guard let last = member.unsynced.last?.sequence else { return }
    let count = member.unsynced.count
    after(machine.syncTime + delay(options.syncDelay), in: machine) { [self] in
      member.syncTimer.persisted(last)
      member.core.persisted(last)
      release(count)
      sync(machine, member)
      try deliverEffects(machine, member)
    }
  }

  private func send(_ message: Message, from sender: Machine) {
    guard let receiver = homes[message.to] else { return }
    send(from: sender, to: receiver) { [self, cluster = sender.data?.cluster] in
      guard let member = receiver.member, member.core.id == message.to,
        receiver.data?.cluster == cluster, !member.membership.removed.contains(message.from)
      else { return }
      // A sender that is not a member has no stream, and its POST carries its URLs.
      if member.membership[id: message.from] == nil {
        peerGuard(of: receiver)?.assumeIsolated { [urls = [sender.url]] in
          $0.called(by: message.from, at: urls, isOfOtherCluster: false)
        }
      }
      let passed = peerGuard(of: receiver)?.assumeIsolated { $0.pass([message]) }
      try step(passed ?? [message], receiver, member)
    }
  }

  func step(_ messages: [Message], _ machine: Machine, _ member: Machine.Member) throws {
    for message in messages.compactMap({ planted($0, at: member) }) {
      member.heardAt[message.from] = now
      member.core.step(message)
      switch member.core.failure {
      case .lostEntry(let index, _):
        machine.data?.retirement = Retirement(member: member.core.id, lostEntry: index)
        return rejoin(machine, .lostEntries)
      case .replacedEntry(_, let leader):
        let damage = peerGuard(of: machine)?.assumeIsolated { $0.recordContradiction(by: leader) }
        return try stop(machine, for: damage ?? .otherHistory)
      case nil: try deliverEffects(machine, member)
      }
    }
  }

  private func apply(_ entry: Entry, _ machine: Machine, _ member: Machine.Member) throws {
    if entry.kind == .configurationChange, let change = try? ConfChange(decoding: entry.data) {
      if (try? member.membership.apply(change, maxLearners: machine.flags.maxLearners)) != nil {
        member.core.applyConfChange(change)
      }
      if let urls = member.membership[id: change.nodeID]?.peerURLs {
        homes[change.nodeID] = machines.first { [$0.url] == urls }
      }
    } else if entry.data.first != 0 {
      try applyAnnouncement(entry, machine, member)
    }
    member.lineage.follow(entry)
    member.core.applied(through: entry.index)
    guard try oracle.applied(entry, member.membership) else { return }
    counts.commits += 1
    if entry.data.first == 0 { counts.writes += 1 }
    if entry.kind == .configurationChange, entry.term > Term.founding {
      counts.membershipChanges += 1
      installLearnerIfAdded()
      note(machine, "commits a change: \(member.membership.members.map(\.name))")
    }
  }
}
