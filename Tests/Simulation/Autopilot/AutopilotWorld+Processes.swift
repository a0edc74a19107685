import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusIntegrity
import RaftActor
import StoreActor

/// What a running member does around the code under test.
extension AutopilotWorld {
  func startMember(_ machine: Machine, _ data: MemberFiles) throws {
    note(machine, "runs as \(data.id.hex)")
    machine.ticket = nil
    machine.data?.retirement = nil
    machine.data?.hadForceFlag = machine.hasForceFlag
    let core = RaftCore(
      configuration: .init(
        id: data.id, electionTicks: options.electionTicks, preVote: options.preVote),
      hardState: data.hardState, snapshot: SnapshotMetadata(), entries: data.entries,
      applied: data.stored.lineage.index, confState: data.stored.membership.confState,
      generator: SeededGenerator(seed: random.next()))
    let member = Machine.Member(
      core: core, data, autopilot: Autopilot(settings: machine.flags),
      electionTicks: options.electionTicks)
    machine.member = member
    try tick(machine, member)
  }

  private func tick(_ machine: Machine, _ member: Machine.Member) throws {
    after(UInt64(options.tick) * 1000, in: machine) { [self] in try tick(machine, member) }
    member.ticks += 1
    try step(member.history.tick(leader: member.core.leader), machine, member)
    guard machine.member === member else { return }
    compareHistories(machine, member)
    member.core.tick()
    if member.core.role == .leader, chance(1, of: 3) {
      _ = member.core.propose([[0] + random.next().bigEndianBytes])
    }
    try deliverEffects(machine, member)
    try stepAutopilot(machine, member)
    if member.ticks % 3 == 0 {
      machine.data?.stored = (member.lineage, member.membership)
      publish(machine, member)
      dialPeers(machine, member)
    }
    try deliverEffects(machine, member)
  }

  private func publish(_ machine: Machine, _ member: Machine.Member) {
    guard member.membership[id: member.core.id]?.clientURLs.isEmpty == true else { return }
    let published = PublishedMember(id: member.core.id, name: machine.name, clientURLs: ["client"])
    _ = member.core.propose([[1] + random.next().bigEndianBytes + published.encoded])
  }

  /// A stream request tells a process without data that a cluster exists, and its response tells a
  /// member that it was removed.
  private func dialPeers(_ machine: Machine, _ member: Machine.Member) {
    let (id, cluster, run) = (member.core.id, machine.data?.cluster, machine.run)
    let known = member.membership.members.map(\.id)
    for peer in (known.contains(id) ? known : known + member.told).compactMap({ homes[$0] })
    where peer !== machine {
      send(from: machine, to: peer) { [self] in
        peer.applicant?.called(byMemberAt: [machine.url], now: instant)
        guard peer.data?.cluster == cluster, peer.member?.membership.removed.contains(id) == true,
          machine.run == run
        else { return }
        send(from: peer, to: machine) { [self] in rejoin(machine, .removed) }
      }
    }
  }

  func observe(_ machine: Machine, _ member: Machine.Member) -> Observation {
    let applied = member.core.applied
    let term = applied == 0 ? 0 : machine.data?.entries[Int(applied) - 1].term ?? 0
    return planted(
      Observation(
        member.core.status, cluster: machine.data?.cluster ?? 0, member.membership,
        applied: (applied, term)))
  }

  private func stepAutopilot(_ machine: Machine, _ member: Machine.Member) throws {
    let observation = observe(machine, member)
    let output = member.autopilot.step(observation, now: instant)
    for url in output.polls {
      ask(url, member.autopilot.request(observation), from: machine, timeout: .seconds(7)) {
        [self] in member.autopilot.responded($0, at: url, now: instant)
      }
    }
    switch planted(output.action, member, observation) {
    case .change(let change):
      note(machine, "proposes \(change)")
      let responsive = member.heardAt.filter { now - $0.value < 4 * options.electionTimeout }
      try oracle.check(
        change, of: member.membership, responsive: Set(responsive.keys).union([member.core.id]),
        among: machines)
      var entry = planted(change)
      entry.id = random.next()
      _ = member.core.proposeConfChange(entry.encoded())
    case .transferLeadership(let successor):
      note(machine, "transfers the leadership to \(successor.hex)")
      member.core.transferLeader(to: successor)
    case nil: break
    }
  }

  // MARK: - Raft

  func deliverEffects(_ machine: Machine, _ member: Machine.Member) throws {
    while let effects = member.core.takeEffects() {
      if let first = effects.entries.first {
        machine.data?.entries.replaceSubrange(Int(first.index - 1)..., with: effects.entries)
      }
      if let state = effects.hardState { machine.data?.hardState = state }
      member.core.persisted(effects.sequence)
      if let state = effects.softState, state.role == .leader {
        note(machine, "leads term \(state.term)")
        counts.elections += 1
        try oracle.elected(member.core.id, in: state.term, log: machine.data?.entries ?? [])
      }
      for entry in effects.committed { try apply(entry, machine, member) }
      for message in effects.sendNow + effects.sendAfterSync { send(message, from: machine) }
    }
  }

  private func send(_ message: Message, from sender: Machine) {
    guard let receiver = homes[message.to] else { return }
    send(from: sender, to: receiver) { [self, cluster = sender.data?.cluster] in
      guard let member = receiver.member, member.core.id == message.to,
        receiver.data?.cluster == cluster, !member.membership.removed.contains(message.from)
      else { return }
      if member.history.admits(message) {
        try step([message], receiver, member)
      } else {
        compareHistories(receiver, member)
      }
    }
  }

  func step(_ messages: [Message], _ machine: Machine, _ member: Machine.Member) throws {
    for message in messages {
      member.heardAt[message.from] = now
      member.core.step(message)
      switch member.core.failure {
      case .lostEntry(let index, _):
        machine.data?.retirement = Retirement(member: member.core.id, lostEntry: index)
        return rejoin(machine, .lostEntries)
      case .replacedEntry: return try standBy(machine)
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
    } else if entry.data.first == 1,
      let told = try? PublishedMember(decoding: Bytes(entry.data.dropFirst(9)))
    {
      member.membership.publish(id: told.id, name: told.name, clientURLs: told.clientURLs)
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
