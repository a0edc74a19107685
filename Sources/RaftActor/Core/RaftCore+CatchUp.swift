public import ApusBase

// A follower that lacks entries which have left the leader's memory gets them from the WAL. It
// needs a snapshot only if they have left the WAL too.

/// Entries that the owner of a ``RaftCore`` is to read back from the WAL, for a follower.
public struct EntryRequest: Sendable {
  public let member: MemberID
  /// The answer begins with the first of these, and may end before the last.
  public let indexes: ClosedRange<LogIndex>
  /// About how much is to be read.
  let bytesMax: Int
  let terms: TermHistory
}

extension RaftCore {
  /// Serves a follower whose next entry is no longer in memory.
  mutating func catchUp(_ slot: Int) {
    let next = members[slot].next
    guard !members[slot].snapshotRequested, log.droppedTerms.term(at: next - 1) != nil else {
      return wantSnapshot(slot)
    }
    guard members[slot].state == .replicate else {
      // An empty append finds the follower's position without reading the disk.
      sendDropped([], to: slot)
      members[slot].paused = true
      return
    }
    guard !members[slot].entriesRequested else { return }
    // Half the window, so that the entries that are read fit into it, and into the transport's queue.
    if members[slot].inflight.isFull
      || members[slot].inflight.bytes > configuration.maxInflightBytes / 2
    {
      // The answer releases the window even if everything in flight was lost.
      if members[slot].appendDue { sendDropped([], to: slot) }
      return
    }
    members[slot].entriesRequested = true
    members[slot].beginCatchUp()
    // More than the leader writes with one sync, or the follower would never catch up.
    let bytesMax = max(configuration.maxMessageBytes, configuration.maxInflightBytes / 8)
    outEntriesWanted.append(
      EntryRequest(
        member: members[slot].id, indexes: next...log.baseIndex, bytesMax: bytesMax,
        terms: log.droppedTerms))
  }

  /// The answer to an ``EntryRequest``: sends the entries, if the follower still needs them.
  ///
  /// - Parameter entries: empty if the WAL cannot supply the first one.
  public mutating func entriesRead(_ entries: [Entry], for request: EntryRequest) {
    if entries.isEmpty { log.droppedTerms.forget(before: request.indexes.lowerBound) }
    guard role == .leader, let slot = memberSlot(request.member) else { return }
    members[slot].entriesRequested = false
    guard members[slot].state == .replicate, entries.first?.index == members[slot].next,
      log.droppedTerms.term(at: members[slot].next - 1) != nil
    else { return }
    precondition(
      entries.allSatisfy { $0.term == log.droppedTerms.term(at: $0.index) },
      "entries read from the WAL are not those of the Raft log")
    var rest = entries[...]
    while !rest.isEmpty, !members[slot].inflight.isFull {
      sendDropped(takeMessage(from: &rest), to: slot)
    }
  }

  /// Removes as many entries as one message takes.
  func takeMessage(from entries: inout ArraySlice<Entry>) -> [Entry] {
    let end = configuration.endOfMessage(entries.indices) { entries[$0].data.count }
    defer { entries = entries[end...] }
    return Array(entries[..<end])
  }

  private mutating func sendDropped(_ entries: [Entry], to slot: Int) {
    guard let previousTerm = log.droppedTerms.term(at: members[slot].next - 1) else {
      preconditionFailure("an append behind an entry whose term is unknown")
    }
    sendAppend(entries, previousTerm: previousTerm, to: slot)
  }
}

extension RaftCore.Configuration {
  /// Where the first message ends when the entries at `positions` are split into messages. The
  /// entry that reaches the limit is still part of it, so that one of any size can be sent.
  @inline(__always)
  func endOfMessage(_ positions: Range<Int>, payloadBytes: (Int) -> Int) -> Int {
    var bytes = 0
    for position in positions {
      bytes += payloadBytes(position) + RaftLog.entryOverhead
      if bytes >= maxMessageBytes { return position + 1 }
    }
    return positions.upperBound
  }
}
