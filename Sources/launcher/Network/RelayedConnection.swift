import ApusActors
import ApusBase

/// Copies one connection to a member without decrypting it. Loop thread only.
///
/// A fault holds bytes back, because dropping some would corrupt the stream. Unlike the gateway's
/// relay, it holds back the end of the stream too, which a member would take for its peer's death.
final class RelayedConnection {
  let target: String
  let accepted: StreamConnection
  /// Nil until a fault makes it necessary to identify a peer.
  var caller: Caller?

  private let address: StreamAddress
  private let inward: Direction
  private let outward: Direction
  private var dialed: StreamConnection?
  private var connector: Connector?
  private var onFinish: (() -> Void)?
  private var onHalfClose: ((RelayedConnection) -> Void)?

  init(_ accepted: StreamConnection, to target: String, at address: StreamAddress) {
    self.accepted = accepted
    self.target = target
    self.address = address
    inward = Direction(loop: accepted.loop)
    outward = Direction(loop: accepted.loop)
  }

  /// Nothing is forwarded until ``setDelay(_:)`` allows it.
  ///
  /// - Parameter onHalfClose: called if the caller finishes sending before that.
  func start(onFinish: @escaping () -> Void, onHalfClose: @escaping (RelayedConnection) -> Void) {
    (self.onFinish, self.onHalfClose) = (onFinish, onHalfClose)
    for direction in [inward, outward] { direction.onEnd = { [weak self] in self?.finishIfDone() } }
    inward.read(from: accepted)
    outward.write(to: accepted)
  }

  /// - Parameter delay: nil cuts the connection.
  func setDelay(_ delay: Duration?) {
    (inward.delay, outward.delay) = (delay, delay)
    guard delay != nil, connector == nil else { return }
    connector = Connector.connect(to: address, timeout: nil, loop: accepted.loop) { [self] result in
      guard case .success(let connection) = result else { return finish() }
      dialed = connection
      outward.read(from: connection)
      inward.write(to: connection)
    }
  }

  private func finishIfDone() {
    if connector == nil, inward.hasEnded { onHalfClose.take()?(self) }
    // A client may close its half and go on reading, but a member never does.
    if outward.isDrained || inward.isBroken && (inward.isDrained || connector == nil) { finish() }
  }

  func abandonIfUndialed() { if connector == nil { finish() } }

  private func finish() {
    guard let onFinish = onFinish.take() else { return }
    connector?.cancel()
    for direction in [inward, outward] { direction.discard() }
    for connection in [accepted, dialed] { connection?.closeWhenFlushed() }
    onFinish()
  }
}

/// The bytes on their way in one direction.
private final class Direction {
  /// Beyond this, the sender feels backpressure.
  private static let queuedBytesMax = 4 << 20

  var delay: Duration? { didSet { forward() } }
  /// Called when the source has ended, and again when that end has been forwarded.
  var onEnd: () -> Void = {}
  private(set) var hasEnded = false
  private(set) var isBroken = false
  var isDrained: Bool { hasEnded && queue.count == 0 }

  private let loop: EventLoop
  private var source: StreamConnection?
  private var target: StreamConnection?
  /// No bytes stand for the end of the stream.
  private var queue = FirstInFirstOut<(bytes: Bytes, arrival: Instant)>()
  private var queuedBytes = 0
  private lazy var timer = LoopTimer(loop: loop) { [weak self] in self?.forward() }

  init(loop: EventLoop) { self.loop = loop }

  func read(from source: StreamConnection) {
    self.source = source
    source.onClose = { self.end(isBroken: true) }
    source.startReading(
      onBytes: { self.enqueue(Bytes($0)) }, onEnd: { self.end(isBroken: $0 != nil) })
  }

  func write(to target: StreamConnection) {
    self.target = target
    target.onWritable = { self.forward() }
    forward()
  }

  /// Goes on reading, because unread input would turn the close into a reset.
  func discard() {
    timer.cancel()
    source?.resumeReading()
    (source, target) = (nil, nil)
  }

  private func end(isBroken: Bool) {
    self.isBroken = isBroken
    if !exchange(&hasEnded, with: true) { enqueue([]) }
    onEnd()
  }

  private func enqueue(_ bytes: Bytes) {
    guard let source else { return }
    queue.append((bytes, .now))
    queuedBytes += bytes.count
    if queuedBytes >= Self.queuedBytesMax { source.pauseReading() }
    forward()
  }

  private func forward() {
    while let delay, let target, target.isWritable, let (bytes, arrival) = queue.first {
      let (due, now) = (arrival + delay, Instant.now)
      guard due <= now else { return timer.schedule(after: due - now + .milliseconds(1)) }
      _ = queue.popFirst()
      guard !bytes.isEmpty else {
        target.shutdown()
        return onEnd()
      }
      queuedBytes -= bytes.count
      target.write(bytes)
      if queuedBytes < Self.queuedBytesMax { source?.resumeReading() }
    }
  }
}
