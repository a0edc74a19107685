// Keeps the client's endpoints equal to the cluster's client URLs.

import ApusActors
import ApusBase
import EtcdAPI
import Logging
import SwiftProtobuf

/// Reads the member list periodically and updates the pool's endpoints. Loop thread only.
final class EndpointRefresher {
  private static let requestTimeout: Duration = .seconds(5)

  private unowned let pool: ChannelPool
  private let interval: Duration
  private let configured: [Endpoint]
  /// Configured endpoints that no member has advertised, such as a load balancer. They are kept,
  /// because the advertised URLs may be unreachable from this host.
  private var unlisted: [Endpoint]
  private var timer: LoopTimer?

  init(pool: ChannelPool, configured: [Endpoint], interval: Duration) {
    self.pool = pool
    self.configured = configured
    self.interval = min(max(interval, .milliseconds(100)), .seconds(86400))
    unlisted = configured
  }

  /// Idempotent.
  func start() {
    if timer == nil { schedule(after: .zero) }
  }

  func stop() { timer?.cancel() }

  private func schedule(after delay: Duration) {
    timer = pool.loop.timer(after: delay) { [weak self] in self?.refresh() }
  }

  private func refresh() {
    let message = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
    var request = CallRequest(.memberList, message.payload)
    request.deadline = Instant.now + Self.requestTimeout
    CallOperation(pool: pool, unary: request) { [weak self] outcome in
      guard let self else { return }
      do {
        update(try Etcdserverpb_MemberListResponse(serializedBytes: try outcome.get()).members)
      } catch {
        pool.configuration.logger.info(
          "cannot read the member list; keeping the endpoints", metadata: ["error": "\(error)"])
      }
      schedule(after: interval)
    }.begin()
  }

  private func update(_ members: [Etcdserverpb_Member]) {
    // A client that was configured for TLS only must never send plain text.
    let allowsPlainText = !configured.allSatisfy(pool.usesTLS)
    var listed: [Endpoint] = []
    for url in members.filter({ !$0.isLearner }).flatMap(\.clientUrls) {
      guard let endpoint = try? Endpoint(url), allowsPlainText || pool.usesTLS(endpoint),
        !listed.contains(where: { isSame($0, endpoint) })
      else { continue }
      // The configured spelling is kept, and with it the connection.
      listed.append(configured.first { isSame($0, endpoint) } ?? endpoint)
    }
    guard !listed.isEmpty else { return }
    unlisted.removeAll(where: listed.contains)
    let endpoints = listed + unlisted
    guard Set(endpoints) != Set(pool.members.map(\.endpoint)) else { return }
    pool.configuration.logger.info("endpoints changed", metadata: ["endpoints": "\(endpoints)"])
    pool.replaceEndpoints(with: endpoints)
  }

  private func isSame(_ first: Endpoint, _ second: Endpoint) -> Bool {
    first.address == second.address && pool.usesTLS(first) == pool.usesTLS(second)
  }
}
