import ApusActors
import ApusBase

/// A client that has connected and is not served yet. Loop thread only.
final class HandshakeGuest {
  enum Stage {
    /// Has said nothing: it costs its socket and no more.
    case silent
    /// Waits for its handshake to begin.
    case queued
    case shaking
  }

  let id: UInt64
  let connection: StreamConnection
  let completion: (StreamError?) -> Void
  var stage = Stage.silent
  /// Present from ``Stage/shaking`` on.
  var stream: TLSStream?
  private let onTimeout: () -> Void
  private var deadline: LoopTimer?
  /// What is left of the time that the client may take, all its pauses together.
  private var patience: Duration
  private var silentSince: Instant = .zero

  init(
    id: UInt64, connection: StreamConnection, patience: Duration, onTimeout: @escaping () -> Void,
    completion: @escaping (StreamError?) -> Void
  ) {
    self.id = id
    self.connection = connection
    self.completion = completion
    self.onTimeout = onTimeout
    self.patience = patience
  }

  /// Whether it is the client's turn.
  var isSilent: Bool { deadline != nil }

  func waitForClient() {
    silentSince = Instant.now
    let timer = LoopTimer(loop: connection.loop, onFire: onTimeout)
    timer.schedule(after: patience)
    deadline = timer
  }

  /// The client has spoken, or gone. The time that it waits for this process is not its own.
  func stopWaiting() {
    guard let deadline else { return }
    deadline.cancel()
    self.deadline = nil
    patience -= min(patience, Instant.now - silentSince)
  }
}
