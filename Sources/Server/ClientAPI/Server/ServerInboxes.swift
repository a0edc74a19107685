public import ApusActors
import ApusBase
import RaftActor
import StoreActor

/// Routes each input to the client server that it concerns, or to all of them.
///
/// The first server runs on Raft's loop, and handles the requests of the member itself and of its
/// peers. ``ClientThreads`` decides which servers get clients. The ID of a request or a stream
/// encodes the server that owns it.
public struct ServerInboxes: Sendable {
  public let inboxes: [Inbox<ServerInput>]
  public let threads: ClientThreads

  public init(_ threads: ClientThreads) {
    self.threads = threads
    inboxes = (0...threads.extraCount).map {
      Inbox(name: "client server \($0)")
    }
  }

  public func send(_ input: ServerInput) {
    switch input {
    case .replies(let replies): share(replies)
    case .watch(let deliveries): share(deliveries, by: \.stream) { .watch($0) }
    case .reads(let states): share(states, by: \.requestID) { .reads($0) }
    case .proposalsDropped(let ids, let reason):
      share(ids, by: \.self) { .proposalsDropped($0, reason) }
    case .proposalsReturned(let ids): share(ids, by: \.self) { .proposalsReturned($0) }
    case .deferred(let id), .exported(let id, _), .chunks(let id, _, _),
      .peerResponse(let id, _, _), .workerFinished(let id), .proposalsResumed(let id):
      inboxes[owner(of: id)].send(input)
    case .pieces(let answer): inboxes[owner(of: answer.id)].send(input)
    case .forwarded, .renewals, .relayed, .promote, .changeMembership, .propose, .proposeAsRoot,
      .proposeWithLegacy, .read:
      inboxes[0].send(input)
    case .softState, .linkChanged, .spaceAlarmSettled, .tokensCountFromEntry, .allMembersRunApus,
      .linksCongested, .tick, .wake, .serve, .shutdown:
      for inbox in inboxes { inbox.send(input) }
    }
  }

  /// An ID that no server generated goes to the first server, which ignores it.
  private func owner(of id: UInt64) -> Int {
    let origin = RequestIDGenerator.origin(of: id)
    return origin < inboxes.count ? origin : 0
  }

  private func share(_ replies: StoreReplies) {
    if inboxes.count == 1, !replies.isEmpty { return inboxes[0].send(.replies(replies)) }
    let shares = replies.split(in: inboxes.count, by: owner)
    for (inbox, share) in zip(inboxes, shares) where !share.isEmpty { inbox.send(.replies(share)) }
  }

  private func share<Element>(
    _ elements: [Element], by id: (Element) -> UInt64, _ input: ([Element]) -> ServerInput
  ) {
    guard inboxes.count > 1 else {
      inboxes[0].send(input(elements))
      return
    }
    var shares = Array(repeating: [Element](), count: inboxes.count)
    for element in elements { shares[owner(of: id(element))].append(element) }
    for (inbox, share) in zip(inboxes, shares) where !share.isEmpty { inbox.send(input(share)) }
  }
}

extension RaftCore.ReadState {
  /// The id under which the read was asked.
  var requestID: UInt64 { context.reduce(0) { $0 << 8 | UInt64($1) } }
}
