import ApusActors
import ApusBase
import ApusClientAPI
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// What an operator asks for. The members that are added never start.
enum OperatorWish: Equatable {
  case add(url: String)
  case remove(MemberID)

  init(_ change: ConfChange) {
    let url = (try? MemberContext(decoding: change.context))?.record.peerURLs.first
    self = url.map(Self.add) ?? .remove(change.nodeID)
  }
}

extension MemberWorld {
  /// Operators add and remove voters at several members at once. Some of them give up, and a member
  /// may be cut off or paused meanwhile.
  func runOperators(under leader: MemberNode) throws(Violation) {
    try introduceMembers(at: leader)
    // A cluster of one may always grow, which would cost its quorum.
    let staying = nodes.shuffled(using: &random).prefix(2).map(\.id)
    for _ in 0..<5 {
      let members = try committedChanges().membership.members.map(\.id)
      let running = nodes.filter { members.contains($0.id) }
      var anyMember: MemberNode { running[draw(0...running.count - 1)] }
      let (victim, end) = (anyMember, now + delay(4_000_000))
      let isDisturbed = chance(1, of: 2)
      if isDisturbed { disturb(victim, until: end) }
      let first = operatorCalls.count
      // The transport is not simulated, so the rules cannot know that a member is cut off.
      let removable = members.filter {
        !staying.contains($0) && (slot(of: $0) == nil || !isDisturbed)
      }
      for _ in 0..<draw(2...6) {
        let removed = chance(1, of: 2) ? removable.randomElement(using: &random) : nil
        let wish =
          removed.map(OperatorWish.remove) ?? .add(url: "http://new-\(operatorCalls.count):2380")
        ask(wish, at: anyMember, timeout: chance(1, of: 4) ? 1 << draw(16...31) : nil)
        try wait(delay(3_000))
      }
      for (call, _) in operatorCalls[first...] where chance(1, of: 4) { cancel(call) }
      try wait(max(end, now) - now)
      setLinks(of: victim, to: nodes, blocked: false)
      try settleOperators()
    }
    for absent in try committedChanges().membership.members where slot(of: absent.id) == nil {
      for node in nodes where staying.contains(node.id) {
        ask(.remove(absent.id), at: node, timeout: nil)
      }
    }
    try settleOperators()
  }

  /// The rules count the members that have published themselves and are connected.
  private func introduceMembers(at leader: MemberNode) throws(Violation) {
    for node in nodes {
      let published = PublishedMember(id: node.id, name: "m\(node.id)", clientURLs: [])
      leader.actors?.server.inbox.send(
        .propose(.clusterMemberAttributesSet, published.encoded) { _ in })
      for peer in nodes { node.actors?.server.inbox.send(.linkChanged(peer.id, isActive: true)) }
    }
    try wait(World.second)
  }

  private func ask(_ wish: OperatorWish, at node: MemberNode, timeout: UInt64?) {
    trace.note(now, "an operator at \(node.id): \(wish)")
    let call = makeCall(.membershipChange, on: node)
    call.deadline = timeout.map { now + $0 }
    operatorCalls.append((call, wish))
    switch wish {
    case .add(let url):
      let request = Etcdserverpb_MemberAddRequest.with { $0.peerUrls = [url] }
      send(call, "/etcdserverpb.Cluster/MemberAdd", request, to: node)
    case .remove(let id):
      let request = Etcdserverpb_MemberRemoveRequest.with { $0.id = id }
      send(call, "/etcdserverpb.Cluster/MemberRemove", request, to: node)
    }
    collect(node)
  }

  // MARK: - Checks

  func checkCaller(ofChange payload: Bytes, at node: MemberNode) throws(Violation) {
    let wish = (try? ConfChange(decoding: payload)).map(OperatorWish.init)
    let callers = operatorCalls.filter { $0.wish == wish && $0.call.node === node }.map(\.call)
    try require(
      callers.contains { !$0.isCancelled && now < $0.deadline ?? .max }, .lateWrite,
      "\(node.id) proposes a membership change whose caller has left")
  }

  /// Every call gets a response, and the responses agree with the log.
  private func settleOperators() throws(Violation) {
    let deadline = now + 60 * World.second
    var (membership, applied) = try committedChanges()
    func waits(_ call: SimulatedCall) -> Bool {
      call.end == nil && !call.isCancelled && membership[id: call.node.id] != nil
    }
    repeat {
      try require(
        now < deadline, .liveness, "a membership change gets no response:\n\(describeNodes())")
      try wait(2 * electionTimeout)
      (membership, applied) = try committedChanges()
    } while leader == nil || operatorCalls.map(\.call).contains(where: waits)
    for (_, wish) in operatorCalls {
      let ends = operatorCalls.filter { $0.wish == wish }.map(\.call.end?.status)
      let successes = ends.count { $0?.isOK == true }
      let isUnknown = ends.contains { $0 == nil || $0?.message == EtcdError.timeout.message }
      try require(
        applied.contains(wish) ? successes == 1 || successes == 0 && isUnknown : successes == 0,
        .changeOrder, "the responses to \(wish) contradict the log")
    }
  }

  /// Replays the committed changes, each of which must leave a quorum of members that exist.
  private func committedChanges() throws(Violation) -> (
    membership: Membership, applied: [OperatorWish]
  ) {
    var (membership, applied) = (Membership(), [OperatorWish]())
    for entry in oracle.committed where entry.kind == .configurationChange {
      guard let change = try? ConfChange(decoding: entry.data),
        (try? membership.apply(change, maxLearners: .max)) != nil
      else { continue }
      applied.append(OperatorWish(change))
      let voters = membership.confState.voters
      try require(
        voters.count { slot(of: $0) != nil } > voters.count / 2, .changeOrder,
        "entry \(entry.index) leaves no quorum of started voters")
    }
    return (membership, applied)
  }
}
