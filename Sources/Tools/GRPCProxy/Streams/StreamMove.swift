import ApusBase
import ApusHTTP
import EtcdAPI
import EtcdClient

/// Decides when a stream leaves a member that hangs. Loop thread only.
///
/// An open stream outlives its token and any compaction, but a new one does not. So it leaves only
/// after a trial at another member, or else a short pause would end it.
///
/// A watch that cannot move waits a minute. Renewals wait only 3 s, so that their client can log in
/// again in time. A move fails if the only members that respond are learners that do not serve, or
/// if its simple token has expired there, as when the client only calls `RangeStream` or that
/// member lagged when it first got the token. After a move, a progress request can get no response
/// until the next write, or the stream an unrequested one. A stalled stream can get an earlier
/// response.
final class StreamMove {
  /// The health monitor calls at least once a second, so after this long the member had recovered.
  private static let recoveryTime: Duration = .seconds(3)

  private let replay: any StreamReplay
  private let link: RelayLink
  private let metadata: [HTTPField]
  private var hang: (since: Instant, lastSeen: Instant)?
  private var trial: TransportCall?
  private var isRefused = false

  init(_ replay: any StreamReplay, link: RelayLink, metadata: [HTTPField]) {
    self.replay = replay
    self.link = link
    self.metadata = metadata
  }

  /// Go's client sends this field. It resumes by itself, with a new token, so it need not wait.
  private var clientResumes: Bool { metadata.contains { $0.name == "client-api-version" } }

  /// - Parameter canMove: whether the client has complete responses at the moment.
  func consider(_ call: TransportCall, canMove: @escaping () -> Bool) {
    let now = Instant.now
    if let last = hang?.lastSeen, now - last > Self.recoveryTime {
      (hang, isRefused) = (nil, false)
    }
    let since = hang?.since ?? now
    hang = (since, now)
    if now - since > replay.hangTimeout || clientResumes && !canMove() { return call.move() }
    guard trial == nil, !isRefused, canMove() else { return }
    guard let (method, request) = replay.trial else { return call.move() }
    trial = link.startCall(method, metadata: metadata)
    trial?.isMovable = true
    trial?.onEnd = { [weak self] status in
      guard let self else { return }
      trial = nil
      guard status.code != .unavailable else { return }
      let hasPassed = status.isOK || status.message == EtcdError.futureRevision.message
      isRefused = !hasPassed && !clientResumes
      if !isRefused, canMove() { call.move() }
    }
    trial?.send(request)
    trial?.halfClose()
  }
}
