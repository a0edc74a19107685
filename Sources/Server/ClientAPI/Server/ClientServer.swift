public import ApusActors
import ApusBase
import ApusHTTP
package import ApusObservability
public import ApusTLS
import RaftActor
import StoreActor

/// The actor that serves clients. It owns the listeners and connections, and passes their calls to
/// ``Services``.
///
/// It runs on an event loop. The requests of one loop iteration are sent as one batch to Raft and
/// one to the store. Its responses are sent with one write per connection.
public actor ClientServer {

  nonisolated let executor: any TurnExecutor
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  public nonisolated let inbox: Inbox<ServerInput>
  let pipeline: RequestPipeline
  let services: Services
  let http: any HTTPService
  private let connections: Connections
  private var listeners: [Listener] = []
  private var hasEnded = false

  /// - Parameters:
  ///   - number: which of the member's servers this is, from 0 on (``ServerInboxes``).
  ///   - startedAt: ``WallClock``.
  ///   - http: creates the service for the requests that are not gRPC.
  package init(
    number: Int, settings: ServerSettings, inbox: Inbox<ServerInput>,
    executor: any TurnExecutor, host: any ServerHost, auth: ServerAuth, metrics: MemberMetrics,
    log: EtcdLogger, startedAt: Duration, http: @Sendable (ServerHandle) -> any HTTPService
  ) {
    self.inbox = inbox
    self.executor = executor
    pipeline = RequestPipeline(
      number: number, settings: settings, loop: executor, host: host, auth: auth, metrics: metrics,
      log: log, startedAt: startedAt)
    services = Services(pipeline, number: number, inbox: inbox, auth: auth)
    self.http = http(ServerHandle(services))
    connections = Connections(
      pipeline, number: number, usesCertificateNames: auth.usesCertificateNames)
  }

  /// Connects the server to the member. Before or on the loop.
  public nonisolated func start() {
    executor.execute { [self] in
      assumeIsolated { $0.watchTurns() }
    }
    inbox.connect(to: self, on: executor) { $0.receive(&$1) }
  }

  private func watchTurns() {
    executor.onTurnEnd { self.endTurn() }
  }

  // MARK: - Addresses

  /// Creates one receiver of client connections per address. Connections are accepted at once, and
  /// served once the member has joined.
  ///
  /// - Parameter loop: the server's own loop, as in the methods below.
  public func receivers(
    of addresses: [SecuredAddress], for protocols: ClientEndpoint.Protocols, loop: EventLoop
  ) -> [StreamReceiver] {
    addresses.map { address in
      let (endpoint, connections) = (endpoint(for: protocols), connections)
      return StreamReceiver(
        loop: loop, security: address.security, onShortage: { connections.closeIdlest() },
        onAccept: { connections.accept($0, at: endpoint) })
    }
  }

  /// Binds a client address. `receivers` has one element for each server.
  public func listen(
    on address: StreamAddress, receivers: [StreamReceiver], reusePort: Bool, loop: EventLoop
  ) throws(ListenError) {
    let threads = pipeline.member.settings.threads
    listeners.append(
      try Listener.listen(
        on: address, loop: loop,
        options: .init(
          reusePort: reusePort, reservedDescriptors: DescriptorLimit.reservedFromClients),
        receiver: { receivers[threads.nextServer()] }))
  }

  /// Binds the addresses that serve `/metrics`, `/health`, `/livez` and `/readyz` only, from the start
  /// on.
  public func listenForMetrics(
    on addresses: [SecuredAddress], loop: EventLoop
  ) throws(ListenError) {
    for address in addresses {
      let (endpoint, connections) = (endpoint(for: .metrics), connections)
      listeners.append(
        try Listener.listen(
          on: address.address, loop: loop, security: address.security
        ) { stream in
          connections.accept(stream, at: endpoint)
        })
    }
  }

  private func endpoint(for protocols: ClientEndpoint.Protocols) -> ClientEndpoint {
    ClientEndpoint(protocols: protocols, services: services, http: http, connections: connections)
  }

  // MARK: - Turns

  private func receive(_ batch: inout ContiguousArray<ServerInput>) {
    pipeline.member.refreshTime()
    pipeline.member.refreshStatus()
    for input in batch {
      switch input {
      case .replies(let replies):
        for reply in replies {
          pipeline.answer(reply)
          connections.flushIfMany()
        }
      case .serve:
        pipeline.member.host.quotas.resetRates(now: pipeline.member.now)
        connections.serve()
      case .tick:
        services.handle(input)
        connections.tick()
      case .shutdown:
        for listener in listeners { listener.close() }
        listeners = []
        // GOAWAY goes first, or clients would resume their streams on the same connection.
        connections.shutDown()
        services.handle(input)
        http.shutDown()
      case .relayed(let call): http.serve(call)
      default: services.handle(input)
      }
    }
  }

  private func endTurn() {
    services.flush()
    if connections.haveOutput {
      connections.flush()
      // Flushing may admit queued calls and unblock watch streams, so send those requests at once.
      services.flush()
    }
    // Keep the loop from blocking, so that the remaining output is sent in the next iteration.
    if connections.haveOutput { executor.execute {} }
    // A lock's waiter whose client has left may still be removing its key.
    if connections.haveEnded, services.concurrency.isIdle, !exchange(&hasEnded, with: true) {
      pipeline.member.host.connectionsEnded(of: services.number)
    }
  }
}
