import ApusActors
package import ApusBase
package import ApusConfiguration
package import ApusHTTP

/// Blocking GET requests to other members' peer ports, for use before this member's actors run.
package enum PeerPages {
  package struct Page {
    var url: EtcdURL
    var target: String
    var headers: [HTTPField]
    /// Sent along if there is one.
    var body: Bytes

    package init(url: EtcdURL, target: String, headers: [HTTPField] = [], body: Bytes = []) {
      self.url = url
      self.target = target
      self.headers = headers
      self.body = body
    }
  }

  /// Blocks until all are answered or the time is over.
  ///
  /// - Returns: one answer per page, in the same order; nil if there was none.
  package static func get(
    _ pages: [Page], dialing: PeerDialer, timeout: Duration
  ) throws -> [PeerResponse?] {
    guard !pages.isEmpty else { return [] }
    let loop = try EventLoop()
    let collected = Collected(count: pages.count, loop: loop)
    for (index, page) in pages.enumerated() {
      dialing.connect(
        to: page.url.listenAddress, serverName: page.url.usesTLS ? page.url.host : nil,
        timeout: timeout, loop: loop
      ) { result in
        guard case .success(let connection) = result else { return collected.finish(index, nil) }
        ask(page, connection) { collected.finish(index, $0) }
      }
    }
    let timer = LoopTimer(loop: loop) { loop.stop() }
    timer.schedule(after: timeout)
    loop.run()
    return collected.answers
  }

  private static func ask(
    _ page: Page, _ connection: StreamConnection, _ finish: @escaping (PeerResponse?) -> Void
  ) {
    let fetch = HTTP1Fetch(
      page.target, host: page.url.authority, headers: page.headers, body: page.body
    ) { outcome in
      connection.close()
      guard case .success(let (head, body)) = outcome else { return finish(nil) }
      finish(PeerResponse(status: head.status, headers: head.headers, body: body))
    }
    connection.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
    connection.write(fetch.request)
  }

  /// Answers so far; ends the loop with the last one. Loop thread.
  private final class Collected {
    private(set) var answers: [PeerResponse?]
    private var waiting: Int
    private let loop: EventLoop

    init(count: Int, loop: EventLoop) {
      answers = Array(repeating: nil, count: count)
      waiting = count
      self.loop = loop
    }

    func finish(_ index: Int, _ answer: PeerResponse?) {
      answers[index] = answer
      waiting -= 1
      if waiting == 0 { loop.stop() }
    }
  }
}
