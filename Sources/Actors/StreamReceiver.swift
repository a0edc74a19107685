// Delivers a listener's connections to an event loop, which need not be the listener's own.

import Glibc

/// Takes sockets that a listener has accepted, and hands them over as connections of its own loop.
///
/// What it refers to is touched on its loop only, which ``StreamConnection`` checks; hence the unchecked
/// conformance.
public final class StreamReceiver: @unchecked Sendable {
  public let loop: EventLoop
  private let security: (any StreamSecurity)?
  private let onShortage: () -> Void
  private let onAccept: (StreamConnection) -> Void

  /// - Parameters:
  ///   - security: what connections go through before they are handed over.
  ///   - onShortage: called on `loop` when a connection was refused for lack of descriptors.
  ///   - onAccept: called on `loop` with each connection, which it then owns.
  public init(
    loop: EventLoop, security: (any StreamSecurity)? = nil, onShortage: @escaping () -> Void = {},
    onAccept: @escaping (StreamConnection) -> Void
  ) {
    self.loop = loop
    self.security = security
    self.onShortage = onShortage
    self.onAccept = onAccept
  }

  /// Takes ownership of an accepted socket. Any thread; synchronous on the receiver's own loop.
  func take(_ descriptor: Int32, isTCP: Bool) {
    if loop.isCurrent { return adopt(descriptor, isTCP: isTCP) }
    loop.execute { self.adopt(descriptor, isTCP: isTCP) }
  }

  /// Any thread.
  func reportShortage() { loop.execute { self.onShortage() } }

  private func adopt(_ descriptor: Int32, isTCP: Bool) {
    guard let stream = openStream(descriptor, isTCP: isTCP, loop: loop) else { return }
    let connection = StreamConnection(loop: loop, stream: stream)
    connection.outlastOutages()
    guard let security else { return onAccept(connection) }
    security.secure(connection) { [self] error in
      if error == nil { onAccept(connection) }
    }
  }
}
