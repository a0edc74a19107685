package import ApusActors
import ApusTLS
import EtcdAPI

/// Sends a request on the connection and reports the response. It runs on the loop thread.
package typealias PageReader<Page> =
  @Sendable (StreamConnection, _ host: String, @escaping (Result<Page, EtcdClientError>) -> Void) ->
  Void

package struct PageOutcome<Page: Sendable>: Sendable {
  package let page: Result<Page, EtcdClientError>
  /// When the certificate of the TLS handshake expires, in seconds since 1970. It is known even if
  /// the port does not serve the page.
  package var certificateEnd: Int64?
}

extension EtcdClient {
  /// Connects to a member's client address for one HTTP/1 request. The caller brings the parser, so
  /// that programs which import this library do not need one.
  package func page<Page>(
    at endpoint: Endpoint, timeout: Duration, reader: @escaping PageReader<Page>
  ) async -> PageOutcome<Page> {
    let core = self.core
    return await withCheckedContinuation { continuation in
      let isAccepted = core.submit {
        PageRequest.send(to: endpoint, pool: core.pool, timeout: timeout, reader: reader) {
          continuation.resume(returning: $0)
        }
      }
      if !isAccepted { continuation.resume(returning: PageOutcome(page: .failure(.closed))) }
    }
  }
}

/// One request on a connection of its own. Loop thread only.
private final class PageRequest<Page: Sendable>: ClientOperation {
  private let pool: ChannelPool
  private var completion: ((PageOutcome<Page>) -> Void)?
  private var connection: StreamConnection?
  private var certificateEnd: Int64?
  private var connector: Connector?
  private var timer: LoopTimer?
  private var operationID: UInt64 = 0

  static func send(
    to endpoint: Endpoint, pool: ChannelPool, timeout: Duration, reader: @escaping PageReader<Page>,
    completion: @escaping (PageOutcome<Page>) -> Void
  ) {
    let request = PageRequest(pool, completion)
    request.operationID = pool.add(request)
    let timer = LoopTimer(loop: pool.loop) { request.finish(.failure(.deadlineExceeded())) }
    timer.schedule(after: timeout.timerDelay)
    request.timer = timer
    request.connector = Connector.connect(
      to: endpoint.address, lastKnownIP: pool.lastKnownIP(of: endpoint),
      timeout: timeout.timerDelay, loop: pool.loop,
      security: pool.pageSecurity(endpoint).map {
        TLSDialer(source: $0, serverName: pool.configuration.serverName(at: endpoint))
      }
    ) { result in
      switch result {
      case .success(let connection): request.ask(connection, host: endpoint.authority, reader)
      case .failure(let error):
        request.finish(.failure(EtcdClientError(.unavailable, "\(error)")))
      }
    }
  }

  private init(_ pool: ChannelPool, _ completion: @escaping (PageOutcome<Page>) -> Void) {
    self.pool = pool
    self.completion = completion
  }

  func cancel(_ error: EtcdClientError) { finish(.failure(error)) }

  private func ask(_ connection: StreamConnection, host: String, _ reader: PageReader<Page>) {
    connector = nil
    guard completion != nil else { return connection.close() }
    self.connection = connection
    certificateEnd = connection.peerCertificate?.notAfter
    reader(connection, host, finish)
  }

  private func finish(_ outcome: Result<Page, EtcdClientError>) {
    guard let completion else { return }
    self.completion = nil
    timer?.cancel()
    timer = nil
    connector?.cancel()
    connector = nil
    connection?.close()
    connection = nil
    pool.remove(operationID)
    completion(PageOutcome(page: outcome, certificateEnd: certificateEnd))
  }
}
