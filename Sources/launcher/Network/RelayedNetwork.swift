import ApusActors
import ApusBase
import ApusConfiguration

/// Listens on the members' advertised ports, and relays to hidden ports on which they listen
/// instead. Loop thread only.
///
/// Of the client connections that are both opened and closed during a cut, only the last 256 are
/// delivered after it.
final class RelayedNetwork {
  /// A client that makes one connection for each call counts as connected for this long.
  private static let clientMemory = Duration.seconds(5)
  /// Clients' attempts that are given up during a cut would otherwise use up the descriptors.
  private static let halfClosedMax = 256

  var faults: [NetworkFault] = [] { didSet { applyFaults(to: Array(connections.values)) } }
  /// The running members by the ID of their session.
  var sessions: [Int32: String] = [:]

  private let loop: EventLoop
  private var hidden: [String: (client: PortClaim, peer: PortClaim)] = [:]
  private var listeners: [String: [Listener]] = [:]
  private var connections: [ObjectIdentifier: RelayedConnection] = [:]
  private var lastClients: [String: Instant] = [:]
  /// Connections that were opened and half-closed during a cut, oldest first.
  private var halfClosed: [RelayedConnection] = []

  init(loop: EventLoop) {
    self.loop = loop
    DescriptorLimit.raise()
  }

  /// The member with its hidden addresses, which no fault affects.
  func direct(_ plan: MemberPlan) -> MemberPlan {
    guard let ports = hidden[plan.name] else { return plan }
    func moved(_ url: EtcdURL, to claim: PortClaim) -> EtcdURL {
      EtcdURL(scheme: url.scheme, host: url.host, port: claim.port)
    }
    var plan = plan
    plan.clientURL = moved(plan.clientURL, to: ports.client)
    plan.peerURL = moved(plan.peerURL, to: ports.peer)
    return plan
  }

  /// Opens the ports of a member that is about to start.
  ///
  /// - Returns: its arguments, changed so that it listens on the hidden ports.
  func open(_ plan: MemberPlan, of cluster: ClusterFile, arguments: [String]) throws -> [String] {
    hidden[plan.name] = (
      try PortClaim.free(on: plan.clientURL.host, except: cluster.ports),
      try PortClaim.free(on: plan.peerURL.host, except: cluster.ports)
    )
    let inner = direct(plan)
    try relay(plan.clientURL, to: inner.clientURL, of: plan.name, caller: .client)
    try relay(plan.peerURL, to: inner.peerURL, of: plan.name, caller: nil)
    let moved = ["--listen-client-urls=": inner.clientURL, "--listen-peer-urls=": inner.peerURL]
    return arguments.map { argument in
      moved.first { argument.hasPrefix($0.key) }.map { "\($0.key)\($0.value)" } ?? argument
    }
  }

  /// The ports of a member that is down refuse connections, as they do without a relay.
  func close(_ name: String) {
    for listener in listeners.removeValue(forKey: name) ?? [] { listener.close() }
    hidden[name] = nil
    sessions = sessions.filter { $0.value != name }
  }

  private func relay(_ url: EtcdURL, to inner: EtcdURL, of name: String, caller: Caller?) throws {
    let listener = try Listener.listen(on: .tcp(host: url.host, port: url.port), loop: loop) {
      [self] accepted in
      let connection = RelayedConnection(
        accepted, to: name, at: .tcp(host: inner.dialedHost, port: inner.port))
      let id = ObjectIdentifier(connection)
      connection.caller = caller
      connections[id] = connection
      connection.start {
        self.connections[id] = nil
        if caller == .client { self.lastClients[name] = .now }
      } onHalfClose: {
        self.hold($0)
      }
      applyFaults(to: [connection])
    }
    listeners[name, default: []].append(listener)
  }

  /// The relay cannot tell a client that has left from one that only has finished sending. A
  /// member never does the latter.
  private func hold(_ connection: RelayedConnection) {
    guard connection.caller == .client else { return connection.abandonIfUndialed() }
    halfClosed.append(connection)
    if halfClosed.count > Self.halfClosedMax { halfClosed.removeFirst().abandonIfUndialed() }
  }

  func hasClients(_ name: String) -> Bool {
    lastClients[name].map { Instant.now < $0 + Self.clientMemory } == true
      || connections.values.contains { $0.caller == .client && $0.target == name }
  }

  private func applyFaults(to connections: [RelayedConnection]) {
    if faults.contains(where: { $0.side != .clients }) { identifyCallers(of: connections) }
    for connection in connections {
      connection.setDelay(
        faults.delay(from: connection.caller ?? .unknownPeer, to: connection.target))
    }
  }

  /// Every member dials every other, so a port alone does not say which link a connection is on.
  private func identifyCallers(of connections: [RelayedConnection]) {
    let unknown = connections.filter { $0.caller == nil }
    if unknown.isEmpty { return }
    let owners = SocketOwners(sessions: sessions)
    for connection in unknown { connection.caller = owners.caller(of: connection.accepted) }
  }

  var canIdentifyCallers: Bool { listeners.values.joined().allSatisfy(SocketOwners.canFind) }
}
