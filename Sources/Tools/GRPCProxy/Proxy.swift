import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import ApusTLS
import EtcdClient

/// The listeners, and what the connections of clients share. Loop thread only, which its parts
/// check; hence the unchecked conformance.
final class Proxy: @unchecked Sendable {
  let loop: EventLoop
  /// Knows the members and their health, and makes the proxy's own calls.
  let client: EtcdClient
  let sessions: GRPCServerContext
  let namespace: CallNamespace?
  /// Nil if the members' own list is passed on.
  let registry: ProxyRegistry?
  let pages: ProxyPages
  let tunnels: HTTPTunnels
  let callMetrics: GRPCMetrics
  let tokens = SimpleTokens()
  private let options: ProxyOptions
  private let log: EtcdLogger
  private let connectionCount: Gauge
  private var listeners: [Listener] = []
  private var connections: [ObjectIdentifier: ProxyConnection] = [:] {
    didSet { connectionCount.set(connections.count) }
  }
  private var registration: Task<Void, Never>?
  private var isStopping = false

  var memory: ProxyMemory { options.memory }
  var servesOnlyMetrics: Bool { options.security.isNamed }

  init(_ options: ProxyOptions, rpcs: [GRPCMetrics.RPC], loop: EventLoop, log: EtcdLogger) throws {
    self.options = options
    self.loop = loop
    self.log = log
    client = try EtcdClient(
      endpoints: options.endpoints, configuration: options.members, loop: loop)
    sessions = GRPCServerContext(options.sessions)
    namespace = options.namespace.isEmpty ? nil : CallNamespace(prefix: options.namespace)
    registry =
      options.advertisedAddress.isEmpty
      ? nil : ProxyRegistry(address: options.advertisedAddress, log: log)
    let metrics = MetricsRegistry()
    ProcessMetrics.register(in: metrics)
    callMetrics = GRPCMetrics(metrics, rpcs: rpcs, extensive: false)
    connectionCount = metrics.gauge(
      "apus_grpc_proxy_client_connections", "Open HTTP/2 connections of clients.")
    options.memory.register(in: metrics)
    pages = ProxyPages(client: client, metrics: metrics, loop: loop)
    tunnels = HTTPTunnels(client: client, options: options, loop: loop)
  }

  func start() throws(ListenError) {
    try listen(on: options.listenAddress, usesTLS: true, servesCalls: !servesOnlyMetrics)
    if let (address, usesTLS) = options.metricsAddress {
      try listen(on: address, usesTLS: usesTLS, servesCalls: false)
    }
    client.connectToAllMembers()
    LoopTimer(loop: loop) { self.tick() }.schedule(after: .seconds(1), every: .seconds(1))
    if !servesOnlyMetrics, let registry, let (prefix, ttl) = options.registration {
      let client = client.with(namespace: options.namespace)
      registration = Task {
        await registry.register(with: client, prefix: prefix, ttl: ttl)
        loop.execute { self.registration = nil }
      }
    }
    log.info(
      "started gRPC proxy", ("address", listeners[0].localAddress),
      ("endpoints", client.currentEndpoints))
  }

  /// Lets open calls finish, and takes the proxy out of the list. A second signal does not wait.
  func stop() {
    guard !exchange(&isStopping, with: true) else { return loop.stop() }
    log.info("stopping gRPC proxy")
    for listener in listeners { listener.close() }
    for connection in connections.values { connection.shutdown() }
    registration?.cancel()
    let end = Instant.now + ProxyLimits.drainTime
    LoopTimer(loop: loop) { [self] in
      if connections.isEmpty && registration == nil || Instant.now >= end { loop.stop() }
    }.schedule(after: .zero, every: .milliseconds(10))
  }

  func opened(_ connection: ProxyConnection) {
    connections[ObjectIdentifier(connection)] = connection
    if isStopping { connection.shutdown() }
  }

  func closed(_ connection: ProxyConnection) { connections[ObjectIdentifier(connection)] = nil }

  private func tick() {
    let now = Instant.now
    for connection in connections.values { connection.tick(now: now) }
    tokens.tick(now: now)
    if memory.isShort { dropStalledClients(now: now) }
    memory.admitWaiting()
  }

  private func dropStalledClients(now: Instant) {
    let stalled = connections.values.filter { $0.hasStalled(now: now) }
    for connection in stalled.sorted(by: { $0.responses.used > $1.responses.used })
    where memory.isShort {
      log.warn(
        "disconnected a client that does not read its responses",
        ("remote-addr", connection.clientAddress),
        ("advice", "fix the client, or raise --memory-budget"))
      connection.drop()
    }
  }

  /// - Parameter usesTLS: whether the listener uses the proxy's certificate, if it has one.
  private func listen(
    on address: ListenAddress, usesTLS: Bool, servesCalls: Bool
  ) throws(ListenError) {
    let reports = TLSAcceptor.Reports(rejected: { [log] rejection in
      guard !rejection.isQuiet else { return }
      log.warn(
        "rejected connection", ("remote-addr", rejection.remoteAddress),
        ("error", rejection.error.description))
    })
    let source = usesTLS ? options.security.clients : nil
    let acceptor = source.map { TLSAcceptor(source: $0, loop: loop, reports: reports) }
    let listener = try Listener.listen(on: address, loop: loop, security: acceptor) {
      Reception($0, proxy: self, servesCalls: servesCalls).start()
    }
    listeners.append(listener)
  }
}
