package import ApusActors
package import ApusBase
import ApusHTTP
import ApusHTTP1
package import ApusObservability
import Synchronization

/// The ``ProtocolRuntime`` of a real process, with the timers and sockets of an event loop.
///
/// Its continuations are unchecked, because a loop that stops abandons the tasks that wait for it.
package struct LoopRuntime: ProtocolRuntime {
  package let loop: EventLoop
  package let executor: any ActorExecutor
  package let log: EtcdLogger
  private let dialing: PeerDialer

  /// - Parameter thread: runs the protocols in place of the loop, if they block on the disk.
  package init(
    loop: EventLoop, thread: ThreadExecutor? = nil, dialing: PeerDialer, log: EtcdLogger
  ) {
    self.loop = loop
    executor = thread ?? loop
    self.dialing = dialing
    self.log = log
  }

  /// Runs a new loop on this thread until `body` returns. It is for the start of a process.
  package static func run<Value: Sendable>(
    dialing: PeerDialer, log: EtcdLogger,
    _ body: @escaping @Sendable (LoopRuntime) async throws -> Value
  ) throws -> Value {
    let runtime = LoopRuntime(loop: try EventLoop(), dialing: dialing, log: log)
    let outcome = Mutex<Result<Value, any Error>>(.failure(CancellationError()))
    runtime.spawn {
      defer { runtime.loop.stop() }
      do {
        let value = try await body(runtime)
        outcome.withLock { $0 = .success(value) }
      } catch {
        outcome.withLock { $0 = .failure(error) }
      }
    }
    runtime.loop.run()
    return try outcome.withLock { try $0.get() }
  }

  package var now: Instant { .now }

  package func random() -> UInt64 { .random(in: 0 ... .max) }

  package func sleep(for duration: Duration) async throws {
    await withUnsafeContinuation { (task: UnsafeContinuation<Void, Never>) in
      loop.execute { LoopTimer(loop: loop) { task.resume() }.schedule(after: duration) }
    }
    try Task.checkCancellation()
  }

  package func send(_ query: PeerQuery) async throws -> Result<PeerResponse, PeerError> {
    guard let url = PeerURL(query.url) else { return .failure(.badURL(query.url)) }
    let result: Result<PeerResponse, PeerError> = await withUnsafeContinuation { task in
      loop.execute { fetch(query, from: url) { task.resume(returning: $0) } }
    }
    try Task.checkCancellation()
    return result
  }

  /// Each query has a connection of its own, because its URL may never be used again.
  private func fetch(
    _ query: PeerQuery, from url: PeerURL,
    completion: @escaping (Result<PeerResponse, PeerError>) -> Void
  ) {
    var completion = Optional(completion)
    var (connection, timer): (StreamConnection?, LoopTimer?) = (nil, nil)
    func finish(_ result: Result<PeerResponse, PeerError>) {
      completion.take()?(result)
      timer.take()?.cancel()
      connection.take()?.close()
    }
    timer = LoopTimer(loop: loop) { finish(.failure(.timeout)) }
    timer?.schedule(after: query.timeout)
    let fetch = HTTP1Fetch(
      query.path, host: url.authority, headers: query.headers, body: query.body
    ) { outcome in
      finish(
        outcome.map {
          PeerResponse(status: $0.head.status, headers: $0.head.headers, body: $0.body)
        }
        .mapError { .badResponse("\($0)") })
    }
    dialing.connect(
      to: url.address, serverName: url.isSecure ? url.host : nil, timeout: query.timeout, loop: loop
    ) { result in
      switch result {
      case .failure(let error): finish(.failure(.connection("\(error)")))
      case .success(let opened):
        guard completion != nil else { return opened.close() }
        connection = opened
        opened.startReading(onBytes: fetch.receive, onEnd: { _ in fetch.receiveEnd() })
        opened.write(fetch.request)
      }
    }
  }
}
