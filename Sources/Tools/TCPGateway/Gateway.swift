package import ApusActors
import ApusObservability
import Glibc

/// Forwards each client connection to one endpoint, and avoids those that fail. Loop thread only.
final class Gateway {
  /// Short, because another endpoint can take the client.
  private static let connectTimeout: Duration = .seconds(1)
  /// For an endpoint that has failed, because it may only be slow to resolve or to reach.
  private static let retryTimeout: Duration = .seconds(10)
  /// For a member to close a connection on which the gateway has nothing to send.
  private static let probeTimeout: Duration = .seconds(2)

  private var rotation: EndpointRotation
  private let retryDelay: Duration
  private let loop: EventLoop
  private let log: EtcdLogger
  private var probing: Set<Int> = []
  /// Clients that found no active endpoint, and wait for the probes.
  private var waiting: [StreamConnection] = []

  init(_ endpoints: [ServiceRecord], retryDelay: Duration, loop: EventLoop, log: EtcdLogger) {
    rotation = EndpointRotation(endpoints)
    self.retryDelay = retryDelay
    self.loop = loop
    self.log = log
  }

  func start(on address: ListenAddress) throws(ListenError) {
    _ = try Listener.listen(on: address, loop: loop) { self.serve($0) }
    LoopTimer(loop: loop) { self.probeInactive() }.schedule(after: retryDelay, every: retryDelay)
    let endpoints = rotation.endpoints.map(\.address.description)
    log.info("ready to proxy client requests", ("endpoints", endpoints))
  }

  private func serve(
    _ client: StreamConnection, skipping tried: Set<Int> = [], hasWaited: Bool = false
  ) {
    guard let index = rotation.next(skipping: tried) else {
      if hasWaited { return client.close() }
      // A cluster that has restarted should be reachable before the retry delay is over.
      waiting.append(client)
      return probeInactive()
    }
    dial(index, timeout: hasWaited ? Self.retryTimeout : Self.connectTimeout) { [self] endpoint in
      guard let endpoint else {
        return serve(client, skipping: tried.union([index]), hasWaited: hasWaited)
      }
      // The client stays with a silent endpoint, because its request must not be executed twice.
      Relay(client: client, endpoint: endpoint).start(onSilence: { self.probe(index) })
    }
  }

  private func serveWaiting() {
    let clients = waiting
    waiting = []
    for client in clients { serve(client, hasWaited: true) }
  }

  private func dial(
    _ index: Int, timeout: Duration, completion: @escaping (StreamConnection?) -> Void
  ) {
    Connector.connect(to: rotation.endpoints[index].address, timeout: timeout, loop: loop) {
      [self] result in
      // A lack of descriptors says nothing about the endpoint.
      if case .failure(let error) = result, ![EMFILE, ENFILE].contains(error.errno) {
        deactivate(index, because: error.description)
      }
      completion(try? result.get())
    }
  }

  // MARK: Probes

  private func probeInactive() {
    for index in rotation.inactive.sorted() { probe(index) }
    if probing.isEmpty { serveWaiting() }
  }

  /// A successful connect proves nothing, because the kernel accepts connections for a process that
  /// hangs. So the probe closes its half of the connection and waits for the member to close the
  /// other half, which works with and without TLS.
  private func probe(_ index: Int) {
    guard probing.insert(index).inserted else { return }
    dial(index, timeout: Self.retryTimeout) { [self] connection in
      guard let connection else { return didProbe(index, isAlive: false) }
      var isAlive = false
      let timeout = LoopTimer(loop: loop) { [self] in
        deactivate(index, because: "the endpoint accepts connections but does not answer")
        connection.close()
      }
      timeout.schedule(after: Self.probeTimeout)
      connection.onClose = { [self] in
        timeout.cancel()
        didProbe(index, isAlive: isAlive)
      }
      connection.startReading(
        onBytes: { _ in },
        onEnd: { _ in
          isAlive = true
          connection.close()
        })
      connection.shutdown()
    }
  }

  private func didProbe(_ index: Int, isAlive: Bool) {
    probing.remove(index)
    if isAlive, rotation.activate(index) {
      log.info("activated", ("address", rotation.endpoints[index].address.description))
    }
    if isAlive || probing.isEmpty { serveWaiting() }
  }

  private func deactivate(_ index: Int, because reason: String) {
    guard rotation.deactivate(index) else { return }
    log.warn(
      "deactivated endpoint", ("address", rotation.endpoints[index].address.description),
      ("interval", retryDelay), ("error", reason))
  }
}

extension ServiceRecord {
  package var address: StreamAddress { .tcp(host: host, port: port) }
}
