// The connections to all members, and the choice of one for each attempt.

import ApusActors
import ApusTLS
import Synchronization

/// Work in progress on the loop that ends when the client closes.
protocol ClientOperation: AnyObject {
  func cancel(_ error: EtcdClientError)
}

/// An operation that feeds a `ResponseStream`.
protocol StreamingOperation: ClientOperation, Sendable {
  func begin()
  /// The reader has made room in a buffer that was full.
  func resume()
}

/// Distributes calls round-robin over the healthy members. Loop thread only, checked; hence the
/// unchecked conformance.
final class ChannelPool: @unchecked Sendable {
  private static let waitingCountMin = 64

  let loop: EventLoop
  let configuration: EtcdClient.Configuration
  let tokens: TokenSource
  /// The endpoints of `members`, for other threads.
  let endpoints: Mutex<[Endpoint]>
  /// The members that calls are distributed over.
  private(set) var members: [MemberLink] = []
  /// Members that a call has named and that are not among the client's endpoints.
  private var named: [Endpoint: MemberLink] = [:]
  /// Whether endpoints without a scheme use TLS.
  private let isSecureByDefault: Bool
  private lazy var security = (configuration.tls ?? EtcdClient.TLS()).source
  private var monitor: HealthMonitor?
  private var refresher: EndpointRefresher?
  private var next = 0
  /// Attempts without a connection. Those that have ended are removed in batches.
  private var waiting: [CallAttempt] = []
  private var waitingCountToPurge = waitingCountMin
  /// Links that are told of the next change of a connection or of a member's health.
  var waitingLinks: [ObjectIdentifier: RelayLink] = [:]
  /// Set for a proxy, which must know a member's program before that member hangs.
  var identifiesMembers = false
  private var operations: [UInt64: any ClientOperation] = [:]
  private var lastOperation: UInt64 = 0
  private var isClosed = false

  init(endpoints: [Endpoint], configuration: EtcdClient.Configuration, loop: EventLoop) {
    self.configuration = configuration
    self.loop = loop
    self.endpoints = Mutex(endpoints)
    tokens = TokenSource(configuration)
    isSecureByDefault = configuration.tls != nil || endpoints.contains { $0.isSecure == true }
    members = endpoints.map(makeLink)
    monitor = configuration.healthCheckInterval.map { HealthMonitor(pool: self, interval: $0) }
    refresher = configuration.endpointRefreshInterval.map {
      EndpointRefresher(pool: self, configured: endpoints, interval: $0)
    }
  }

  // MARK: Members

  var hasSeveralEndpoints: Bool { members.count > 1 }

  func usesTLS(_ endpoint: Endpoint) -> Bool { endpoint.isSecure ?? isSecureByDefault }

  /// TLS for an HTTP/1 request to a client address; nil for a plain connection.
  func pageSecurity(_ endpoint: Endpoint) -> TLSContextSource? {
    guard usesTLS(endpoint) else { return nil }
    var settings = security.settings
    settings.protocols = ["http/1.1"]
    return TLSContextSource(.client, settings)
  }

  /// Why a call has no connection, for its error: the first reason that a member has.
  func connectionError(_ endpoint: Endpoint?) -> String? {
    (endpoint.map { [member(at: $0)] } ?? members).lazy.compactMap(\.lastError).first
  }

  /// Connections to endpoints that stay are kept. Precondition: `list` is not empty.
  func replaceEndpoints(with list: [Endpoint]) {
    let previous = members
    members = list.map { endpoint in
      previous.first { $0.endpoint == endpoint } ?? named.removeValue(forKey: endpoint)
        ?? makeLink(endpoint)
    }
    endpoints.withLock { $0 = list }
    for member in previous where !members.contains(where: { $0 === member }) { member.close() }
    dispatchWaiting()
  }

  /// See ``MemberLink/lastKnownIP``.
  func lastKnownIP(of endpoint: Endpoint) -> String? {
    members.first { $0.endpoint == endpoint }?.lastKnownIP
  }

  private func member(at endpoint: Endpoint) -> MemberLink {
    if let known = members.first(where: { $0.endpoint == endpoint }) ?? named[endpoint] {
      return known
    }
    let member = makeLink(endpoint)
    named[endpoint] = member
    return member
  }

  private func makeLink(_ endpoint: Endpoint) -> MemberLink {
    MemberLink(
      endpoint: endpoint,
      makeChannel: channelMaker(endpoint) { [weak self] in self?.dispatchWaiting() })
  }

  func channelMaker(_ endpoint: Endpoint, onChange: @escaping () -> Void) -> () -> Channel {
    let security = usesTLS(endpoint) ? self.security : nil
    return { [configuration, loop] in
      Channel(
        endpoint: endpoint, configuration: configuration, loop: loop, security: security,
        onChange: onChange)
    }
  }

  // MARK: Attempts

  /// Sends an attempt now, or as soon as there is a connection for it.
  func dispatch(_ attempt: CallAttempt) {
    loop.preconditionOnLoop()
    guard !isClosed else { return }
    refresher?.start()
    if send(attempt) { return }
    if waiting.count >= waitingCountToPurge {
      waiting.removeAll(where: \.isEnded)
      waitingCountToPurge = Self.waitingCountMin + 2 * waiting.count
    }
    waiting.append(attempt)
  }

  /// Tries the waiting attempts again, after a connection or a member's health has changed.
  func dispatchWaiting() {
    guard !isClosed else { return }
    if identifiesMembers {
      for member in members { member.identify() }
    }
    waiting = waiting.filter { !$0.isEnded && !send($0) }
    for link in exchange(&waitingLinks, with: [:]).values { link.onChange() }
  }

  /// Starts the background work that a call of a ``RelayLink`` needs.
  func noteRelayedCall() {
    refresher?.start()
    if hasSeveralEndpoints { monitor?.noteCall() }
  }

  /// Returns false if there is no connection yet. It calls back into no operation.
  private func send(_ attempt: CallAttempt) -> Bool {
    let request = attempt.request
    guard let member = request.endpoint.map(member(at:)) ?? choose(avoiding: attempt.avoided)
    else { return false }
    member.connectIfIdle()
    guard let transport = request.method.isStream ? member.transportForStream() : member.transport
    else { return false }
    if request.endpoint == nil, hasSeveralEndpoints { monitor?.noteCall() }
    attempt.send(on: transport, to: member)
    return true
  }

  /// Returns the next of the best connected members, and reconnects to the others.
  func choose(avoiding avoided: MemberLink?) -> MemberLink? {
    var best: (index: Int, penalty: Int)?
    for offset in members.indices {
      let index = (next + offset) % members.count
      let member = members[index]
      guard member.transport != nil else {
        member.connectIfIdle()
        continue
      }
      let penalty = (member.health.isSuspect ? 2 : 0) + (member === avoided ? 1 : 0)
      if penalty < best?.penalty ?? .max { best = (index, penalty) }
    }
    guard let best else { return nil }
    next = best.index + 1
    return members[best.index]
  }

  // MARK: Operations

  /// Keeps `operation` alive until ``remove(_:)`` and ends it when the client closes.
  func add(_ operation: any ClientOperation) -> UInt64 {
    loop.preconditionOnLoop()
    lastOperation += 1
    operations[lastOperation] = operation
    return lastOperation
  }

  func remove(_ id: UInt64) { operations[id] = nil }

  /// Ends every operation and connection. Idempotent.
  func close() {
    loop.preconditionOnLoop()
    isClosed = true
    monitor.take()?.stop()
    refresher.take()?.stop()
    for (_, operation) in operations.sorted(by: { $0.key < $1.key }) {
      operation.cancel(.closed)
    }
    operations = [:]
    waiting = []
    for member in members + named.values { member.close() }
  }
}
