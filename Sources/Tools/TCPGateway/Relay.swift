package import ApusActors

/// Copies bytes between a client and an endpoint, with backpressure and half-close. The two
/// connections keep it alive. Loop thread only.
package final class Relay {
  /// Directs what a connection reads to these handlers.
  package typealias Reader = (
    @escaping StreamConnection.BytesHandler, @escaping StreamConnection.EndHandler
  ) -> Void

  /// A member answers the first bytes of TLS and HTTP/2 at once, whatever the state of its cluster.
  private static let answerTimeout: Duration = .seconds(1)
  /// A closed socket looks like a half-closed one, so a half-closed relay ends after this silence.
  private static let halfClosedTimeout: Duration = .seconds(60)

  private let client: StreamConnection
  private let endpoint: StreamConnection
  private var answerTimer: LoopTimer?
  private var hasAnswered = false
  private var halfClosedTimer: LoopTimer?
  private var hasForwarded = false

  package init(client: StreamConnection, endpoint: StreamConnection) {
    self.client = client
    self.endpoint = endpoint
  }

  /// - Parameters:
  ///   - readClient: needed if the caller has begun to read from the client.
  ///   - onSilence: called if the endpoint leaves the client's first bytes unanswered.
  package func start(readClient: Reader? = nil, onSilence: @escaping () -> Void) {
    forward(from: client, to: endpoint, read: readClient ?? client.startReading) { [self] in
      guard !hasAnswered, answerTimer == nil else { return }
      answerTimer = LoopTimer(loop: client.loop, onFire: onSilence)
      answerTimer?.schedule(after: Self.answerTimeout)
    }
    forward(from: endpoint, to: client, read: endpoint.startReading) { [self] in
      hasAnswered = true
      answerTimer?.cancel()
    }
  }

  private func forward(
    from source: StreamConnection, to target: StreamConnection, read: Reader,
    onBytes: @escaping () -> Void
  ) {
    target.onWritable = { source.resumeReading() }
    source.onClose = { [self] in
      halfClosedTimer?.cancel()
      // Unread input would turn the close into a reset, which may discard the last output.
      target.resumeReading()
      target.closeWhenFlushed()
    }
    read(
      { [self] bytes in
        onBytes()
        hasForwarded = true
        target.write(bytes)
        if target.queuedBytes >= target.highWatermark { source.pauseReading() }
      },
      { [self] error in
        guard error == nil else { return source.close() }
        guard halfClosedTimer == nil else { return finish() }
        target.shutdown()
        halfClosedTimer = LoopTimer(loop: source.loop) { [weak self] in self?.finishIfSilent() }
        halfClosedTimer?.schedule(after: Self.halfClosedTimeout, every: Self.halfClosedTimeout)
      })
  }

  private func finishIfSilent() {
    if !hasForwarded { finish() }
    hasForwarded = false
  }

  private func finish() {
    client.closeWhenFlushed()
    endpoint.closeWhenFlushed()
  }
}
