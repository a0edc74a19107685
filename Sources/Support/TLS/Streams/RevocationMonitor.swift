import ApusActors

/// Closes connections once the other end's certificate is in the revocation list. It reads no files,
/// and relies on the source's owner to reload them. Loop thread only.
final class RevocationMonitor {
  private static let period: Duration = .seconds(1)

  private struct Accepted {
    weak var stream: TLSStream?
    /// The context whose list was checked last.
    var context: TLSContext
  }

  private let source: TLSContextSource
  private let loop: EventLoop
  private let report: (TLSRejection) -> Void
  /// A check is scheduled whenever this is not empty.
  private var accepted: [Accepted] = []

  init(source: TLSContextSource, loop: EventLoop, report: @escaping (TLSRejection) -> Void) {
    self.source = source
    self.loop = loop
    self.report = report
  }

  func add(_ stream: TLSStream) {
    guard !stream.engine.revocableSerials.isEmpty else { return }
    if accepted.isEmpty { scheduleCheck() }
    accepted.append(Accepted(stream: stream, context: stream.engine.context))
  }

  private func scheduleCheck() {
    LoopTimer(loop: loop) { self.check() }.schedule(after: Self.period)
  }

  private func check() {
    accepted = accepted.filter { $0.stream?.engine.phase == .open }
    if !accepted.isEmpty { scheduleCheck() }
    guard let context = source.loaded else { return }
    for index in accepted.indices where accepted[index].context !== context {
      accepted[index].context = context
      guard let stream = accepted[index].stream,
        let error = context.revocation(among: stream.engine.revocableSerials)
      else { continue }
      report(
        TLSRejection(
          remoteAddress: stream.connection.peerAddress, serverName: stream.engine.requestedName,
          certificate: stream.engine.verifiedCertificate, error: error))
      stream.connection.close()
    }
  }
}
