// The connections over which a proxy relays the calls of one of its clients.

import ApusBase
package import ApusHTTP
import EtcdAPI

/// Starts calls on connections of its own, because a member gives each connection a fair share and
/// its own flow control. The choice of members and their health come from the client's pool.
///
/// A link stays with one member for as long as that member works. Loop thread only.
package final class RelayLink {
  private typealias Route = (member: MemberLink, channel: Channel)

  /// Called when a call that could not start may be tried again.
  let onChange: () -> Void
  private let pool: ChannelPool
  /// The routes that were left may still carry calls.
  private var routes: [Route] = []
  private var current: Route?
  private var chosenAt = Instant.zero
  private var avoided: MemberLink?

  /// While this is set, the members can send no more than the rest of a connection's window.
  package var holdsResponses = false {
    didSet {
      guard holdsResponses != oldValue else { return }
      for transport in routes.flatMap(\.channel.transports) { transport.holdWindow(holdsResponses) }
    }
  }

  /// - Parameter onChange: must not use the link before it has returned.
  package init(_ client: EtcdClient, onChange: @escaping () -> Void) {
    pool = client.core.pool
    self.onChange = onChange
  }

  package var memberCount: Int { pool.members.count }

  /// Whether the member of the last call that has started is known to run Apus. That is known only
  /// for the host that the pool has reached, and a name can have several.
  package var isAtApus: Bool {
    guard let current, current.member.runsApus == true else { return false }
    return current.channel.readyTransport?.peerHost == current.member.lastKnownIP
  }

  /// Returns nil if there is no connection yet. `onChange` then follows.
  package func startCall(_ method: EtcdMethod, metadata: [HTTPField]) -> TransportCall? {
    pool.noteRelayedCall()
    guard let transport = transport() else {
      pool.waitingLinks[ObjectIdentifier(self)] = self
      return nil
    }
    if holdsResponses { transport.holdWindow(true) }
    return transport.startCall(method, kind: .unary, metadata: metadata)
  }

  /// Makes the next call prefer another member than the one that got `call`.
  package func leaveMember(of call: TransportCall) {
    if call.started >= chosenAt { leaveMember() }
  }

  /// Ends all connections and their calls.
  package func close() {
    pool.waitingLinks[ObjectIdentifier(self)] = nil
    current = nil
    for route in exchange(&routes, with: []) {
      route.member.guests[ObjectIdentifier(self)] = nil
      route.channel.close()
    }
  }

  private func transport() -> Transport? {
    if let current, hasFailed(current) { leaveMember() }
    if current == nil {
      current = pool.choose(avoiding: avoided).map(route(to:))
      chosenAt = .now
    }
    guard let current else { return nil }
    if let transport = current.channel.readyTransport { return transport }
    current.channel.connectIfIdle(lastKnownIP: current.member.lastKnownIP)
    current.member.health.lastAwaited = .now
    return nil
  }

  private func leaveMember() {
    if let left = current.take() { avoided = left.member }
  }

  private func hasFailed(_ route: Route) -> Bool {
    if route.member.health.isSuspect,
      pool.members.contains(where: { !$0.health.isSuspect && $0.transport != nil })
    {
      return true
    }
    return route.channel.readyTransport == nil
      && (route.channel.lastError != nil || route.member.transport == nil)
  }

  private func route(to member: MemberLink) -> Route {
    // The pool has closed the connections to the endpoints that it has dropped.
    routes.removeAll { route in !pool.members.contains { $0 === route.member } }
    if let known = routes.first(where: { $0.member === member }) { return known }
    let channel = pool.channelMaker(member.endpoint, onChange: onChange)()
    member.guests[ObjectIdentifier(self)] = channel
    routes.append((member, channel))
    return (member, channel)
  }
}

extension EtcdClient {
  /// See ``MemberLink/lastKnownIP``. Loop thread only.
  package func lastKnownIP(of endpoint: Endpoint) -> String? { core.pool.lastKnownIP(of: endpoint) }

  /// Shows a token to each working member that is not known to refuse it. Loop thread only.
  package func show(
    token: String, except refusing: Set<Endpoint>, refusedAt: @escaping (Endpoint) -> Void
  ) {
    guard core.pool.hasSeveralEndpoints else { return }
    // etcd waits until it has applied the index that a simple token names, even if it never will.
    let metadata = [
      HTTPField("token", token), HTTPField("grpc-timeout", "2S"), HTTPField("apus-relayed", "true"),
    ]
    for member in core.pool.members
    where !member.health.isSuspect && !refusing.contains(member.endpoint) {
      // An empty transaction needs no permission, but it makes a full etcd 3.5 raise NOSPACE. etcd
      // renews the token of a range before it checks the permission.
      let isApus = member.runsApus == true
      var request = ProtobufWriter()
      if !isApus {
        request.field(1, [0] as [UInt8])
        request.field(7, true)  // serializable
        request.field(9, true)  // count_only
      }
      let call = member.transport?.startCall(
        isApus ? .txn : .range, kind: .unary, metadata: metadata)
      call?.isMovable = true
      call?.onEnd = { [endpoint = member.endpoint] status in
        if status.message == EtcdError.invalidAuthToken.message { refusedAt(endpoint) }
      }
      call?.send(request.bytes)
      call?.halfClose()
    }
  }

  /// Connects to all members ahead of the first links, so that these do not all choose the member
  /// that answers first, and finds out which of them run Apus. Loop thread only.
  package func connectToAllMembers() {
    core.pool.identifiesMembers = true
    for member in core.pool.members { member.connectIfIdle() }
  }
}
