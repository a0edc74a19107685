import ApusBase

/// A bounded set of connections to one member, and a bounded queue in front of them.
///
/// Requests are not pipelined, because etcd leaves pipelined requests unanswered for seconds.
final class PeerClientPool {
  private let hub: PeerHub
  private let addresses: PeerAddresses
  private let connectionsMax: Int
  private let queueMax: Int
  private var connections: [PeerClientConnection] = []
  private var queue = FirstInFirstOut<PeerCall>()
  private var isStopped = false

  init(hub: PeerHub, addresses: PeerAddresses, connectionsMax: Int, queueMax: Int) {
    self.hub = hub
    self.addresses = addresses
    self.connectionsMax = connectionsMax
    self.queueMax = queueMax
  }

  /// Starts a call or queues it; a refused one is completed at once.
  func submit(_ call: PeerCall) {
    guard !isStopped else { return call.completion(.failure(.stopped)) }
    guard queue.count < queueMax else { return call.completion(.failure(.overloaded)) }
    queue.append(call)
    startNext()
  }

  private func startNext() {
    while !isStopped, let call = queue.popFirst() {
      guard start(call) else { return queue.prepend(call) }
    }
  }

  /// - Returns: false if the call has to wait.
  private func start(_ call: PeerCall) -> Bool {
    guard let url = addresses.current else {
      call.completion(.failure(.badURL("")))
      return true
    }
    if let idle = connections.first(where: { $0.isIdle && $0.url == url }) {
      idle.perform(call)
    } else if makeRoom() {
      let connection = PeerClientConnection(url: url, hub: hub) { [weak self] in
        self?.didChange($0)
      }
      connections.append(connection)
      connection.open(with: call)
    } else {
      return false
    }
    return true
  }

  /// Frees a slot if necessary, by closing an idle connection to a URL that is no longer in use.
  private func makeRoom() -> Bool {
    if connections.count < connectionsMax { return true }
    guard let stale = connections.first(where: { $0.isIdle }) else { return false }
    connections.removeAll { $0 === stale }
    stale.abort(.stopped)
    return true
  }

  private func didChange(_ connection: PeerClientConnection) {
    if connection.isClosed {
      connections.removeAll { $0 === connection }
      if connection.didNotConnect { addresses.failed(connection.url) }
    }
    startNext()
  }

  func tick(now: Instant) {
    for connection in connections { connection.tick(now: now) }
  }

  /// Fails everything and closes all connections.
  func stop() {
    isStopped = true
    while let call = queue.popFirst() { call.completion(.failure(.stopped)) }
    for connection in connections { connection.abort(.stopped) }
    connections = []
  }
}
