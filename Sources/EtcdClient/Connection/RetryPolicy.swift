// Whether and when a failed attempt is repeated.

import ApusBase
package import ApusHTTP
import EtcdAPI

/// The retries of one call.
///
/// These are etcd's rules, with one difference: a write whose outcome is unknown is never sent
/// again, not even if the server answered `DeadlineExceeded` or `Canceled`.
struct RetryPolicy {
  private static let attemptsMax = 100
  private static let pause: Duration = .milliseconds(25)
  /// With several endpoints the attempts are used up sooner than an election takes.
  private static let retryTimeMin: Duration = .seconds(4)
  /// Keeps a request that is slow at every member from being restarted forever.
  private static let movesMax = 3

  private var firstFailure: Instant?
  private var failures = 0
  private var moves = 0

  func allowsMove(of request: CallRequest) -> Bool {
    request.isSafe && (request.isPersistent || moves < Self.movesMax)
  }

  /// A healthy member may have forwarded a write to a leader that has just failed, and reports that
  /// only after its own timeout of 7 s. So the writes of locks and leases are repeated sooner. The
  /// timeout grows, so that they also complete on a slow cluster.
  func attemptTimeout(of request: CallRequest) -> Duration? {
    guard request.isPersistent, request.method != .range else { return nil }
    return .seconds(moves + 1)
  }

  /// Returns the delay before the next attempt, or nil if the call has failed.
  ///
  /// - Parameter endpoints: the number of members that may receive the request.
  mutating func delay(after status: GRPCStatus, of request: CallRequest, endpoints: Int)
    -> Duration?
  {
    if status == .moved {
      moves += 1
      return .zero
    }
    failures += 1
    let since = firstFailure ?? Instant.now
    firstFailure = since
    let hasTime = endpoints > 1 && Instant.now - since < Self.retryTimeMin
    guard request.isPersistent || failures < Self.attemptsMax || hasTime,
      wasNotApplied(status, endpoints: endpoints) || request.isSafe && status.isTransient
    else { return nil }
    // Endpoints are tried in turn, with a pause after each quorum of them.
    return failures % (endpoints / 2 + 1) == 0
      ? Self.pause.scaled(by: .random(in: 0.9...1.1)) : .zero
  }

  /// Whether the member has refused the request unseen, and another attempt may succeed.
  private func wasNotApplied(_ status: GRPCStatus, endpoints: Int) -> Bool {
    switch status.message {
    case EtcdError.learnerUnsupported.message: endpoints > 1 && failures < Self.attemptsMax
    // Each member is asked once, because a caller who requires a leader wants to fail fast.
    case EtcdError.noLeader.message: failures < endpoints
    default: status == .refused
    }
  }
}

extension GRPCStatus {
  /// The server has reset the stream of a call that it has not processed.
  package static let refused = GRPCStatus(
    GRPCStatus.code(forHTTP2Error: 7), "stream terminated by RST_STREAM with error code: 7")

  /// Whether the same request may succeed later or at another member.
  var isTransient: Bool { code == .unavailable || code == .deadlineExceeded || code == .cancelled }
}
