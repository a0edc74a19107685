public import ApusBase

extension RaftCore {
  /// Proposes normal entries, in order, as one batch.
  ///
  /// Appended or forwarded does not mean committed: recognise a committed proposal by its payload.
  /// - Parameter payloads: at least one.
  public mutating func propose(_ payloads: [Bytes]) -> ProposalOutcome {
    precondition(!payloads.isEmpty, "nothing to propose")
    guard role == .leader else {
      return forward(payloads.map { Entry(term: 0, index: 0, data: $0) })
    }
    let bytes = payloads.reduce(0) { $0 + $1.count + RaftLog.entryOverhead }
    if let reason = refusal(bytes: bytes) { return .dropped(reason) }
    let first = log.lastIndex + 1
    log.reserve(payloads.count)
    for payload in payloads { appendToLog(kind: .normal, data: payload) }
    return .appended(first: first, last: log.lastIndex)
  }

  /// Proposes one membership change (an encoded ConfChange).
  ///
  /// - Parameter checkedAt: the applied index against which the change was checked. It is refused if
  ///   the log may have another change after that. Without an index, or if the leader is etcd, a
  ///   change that meets a pending one silently becomes an empty entry.
  public mutating func proposeConfChange(_ data: Bytes, checkedAt: LogIndex = 0) -> ProposalOutcome
  {
    if checkedAt != 0, mayHaveChange(after: checkedAt) { return .dropped(.outdated) }
    let entry = Entry(term: 0, index: 0, kind: .configurationChange, data: data)
    guard role == .leader else { return forward([entry], checkedAt: checkedAt) }
    if let reason = refusal(bytes: RaftLog.bytes(of: entry)) { return .dropped(reason) }
    appendProposed(entry)
    return .appended(first: log.lastIndex, last: log.lastIndex)
  }

  private func mayHaveChange(after index: LogIndex) -> Bool {
    role == .leader
      ? pendingConfIndex > min(index, applied) : log.firstConfiguration(after: index) != nil
  }

  /// Proposals forwarded by a follower. It hears of a refusal only for a checked membership change.
  mutating func onProposal(_ message: Message) {
    guard let first = message.entries.first else { return }
    guard role == .leader else {
      guard leader != message.from else { return }
      _ = forward(message.entries, from: message.from, checkedAt: message.index)
      return
    }
    guard first.kind == .configurationChange, message.index != 0 else {
      return appendForwarded(message)
    }
    if case .dropped = proposeConfChange(first.data, checkedAt: message.index),
      let change = try? ConfChange(decoding: first.data)
    {
      send(Message(kind: .changeRefusal, to: message.from, term: term, index: change.id))
    }
  }

  private mutating func appendForwarded(_ message: Message) {
    let bytes = message.entries.reduce(0) { $0 + RaftLog.bytes(of: $1) }
    guard refusal(bytes: bytes) == nil else { return }
    log.reserve(message.entries.count)
    for entry in message.entries { appendProposed(entry) }
    forwardedThrough = log.lastIndex
    if let slot = memberSlot(message.from) { members[slot].forwards = true }
  }

  private func refusal(bytes: Int) -> DropReason? {
    if memberSlot(id) == nil { return .notMember }
    if transferee != 0 { return .transferInProgress }
    // Count the entries that are uncommitted, or committed by the followers but not yet durable
    // here. If there are none, a proposal of any size is accepted.
    let waiting = log.bytes(after: min(commit, durable))
    // Followers keep forwarding writes while this member's store is stalled. The limit is wider than
    // theirs, because a burst may be committed at once.
    let unapplied = log.bytes(after: applied) - log.bytes(after: commit)
    if unapplied / 2 > configuration.maxUnappliedBytes { return .overloaded }
    return waiting > 0 && waiting + bytes > configuration.maxUncommittedBytes ? .overloaded : nil
  }

  /// etcd ignores the index of a proposal (`stepLeader` in raft.go).
  private mutating func forward(_ entries: [Entry], from: MemberID = 0, checkedAt: LogIndex = 0)
    -> ProposalOutcome
  {
    guard leader != 0 else { return .dropped(.noLeader) }
    var rest = entries[...]
    while !rest.isEmpty {
      let chunk = takeMessage(from: &rest)
      send(Message(kind: .proposal, to: leader, from: from, index: checkedAt, entries: chunk))
    }
    return .forwarded(to: leader)
  }

  /// Appends what was proposed, one membership change at a time.
  private mutating func appendProposed(_ entry: Entry) {
    switch entry.kind {
    case .normal:
      appendToLog(kind: .normal, data: entry.data)
    case .configurationChange where pendingConfIndex <= applied:
      appendToLog(kind: .configurationChange, data: entry.data)
      pendingConfIndex = log.lastIndex
    case .configurationChange, .configurationChangeV2:
      // Joint consensus would stop every etcd member of the cluster.
      appendToLog(kind: .normal, data: [])
    }
  }

  mutating func appendToLog(kind: Entry.Kind, data: Bytes) {
    log.append(Entry(term: term, index: log.lastIndex + 1, kind: kind, data: data))
  }

  // MARK: - Numbered proposals

  /// What a member puts into `rejectHint` of its appends, heartbeats and heartbeat responses, where
  /// etcd does not look (`handleAppendEntries`, `handleHeartbeat` and `stepLeader` in raft.go). See
  /// docs/formats/peer.md.
  var extensions: UInt64 { configuration.session == nil ? 0 : 1 }

  /// Whether this member follows a leader that has offered the failover extensions.
  var followsExtendedLeader: Bool { role == .follower && leader != 0 && extendedTerm == term }

  /// Sends one message of proposals. An empty one asks for a fence.
  mutating func forward(_ payloads: ArraySlice<Bytes>, number: UInt64) {
    precondition(followsExtendedLeader, "the leader would not understand a numbered proposal")
    send(
      Message(
        kind: .numberedProposal, to: leader, term: term, logTerm: configuration.session ?? 0,
        index: number, entries: payloads.map { Entry(term: 0, index: 0, data: $0) }))
  }

  /// ``ProposalLedger`` relies on both conditions, and on the fact that nobody passes this message on.
  mutating func onNumberedProposal(_ message: Message) {
    let (session, number) = (message.logTerm, message.index)
    guard role == .leader, message.term == term else { return }
    guard number > proposalNumbers[session] ?? 0 else { return }
    proposalNumbers[session] = number
    guard message.entries.isEmpty else { return appendForwarded(message) }
    send(
      Message(
        kind: .proposalFence, to: message.from, term: term, logTerm: session, index: number,
        commit: log.lastIndex))
  }
}
