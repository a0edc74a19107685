// The one error type of the client.

import ApusBase
import ApusHTTP
package import EtcdAPI

/// A call that did not succeed.
///
/// ``code`` says what kind of failure it is, and ``reason`` which of etcd's own errors, if it is
/// one that programs react to:
///
/// ```swift
/// do {
///   try await client.put("greeting", "hello", lease: lease)
/// } catch {
///   switch error.reason {
///   case .leaseNotFound: print("the lease has run out")
///   case .noSpace: print("the store is full")
///   default: throw error
///   }
/// }
/// ```
public struct EtcdClientError: Error, Sendable, Equatable {
  /// The status code of gRPC.
  public let code: Code
  /// What the member said, or the client itself.
  public let message: String
  /// With ``Reason/compacted``, of a watch: the first revision that is still there.
  public internal(set) var compactRevision: Int64?
  /// Why no connection could be used, where that is what the call waited for.
  public let connectionError: String?

  package init(_ code: Code, _ message: String, connectionError: String? = nil) {
    self.code = code
    self.message = message
    self.connectionError = connectionError
  }

  package init(_ error: EtcdError) {
    self.init(Code(error.code.rawValue), error.message)
  }

  init(_ status: GRPCStatus) {
    self.init(Code(status.code.rawValue), status.message)
  }

  /// Kinds of failures, as gRPC numbers them.
  public enum Code: Int, Sendable {
    /// The task was cancelled, or the client closed.
    case cancelled = 1
    /// A failure without a kind of its own: the message tells.
    case unknown
    /// The request cannot be right, whatever the state of the cluster.
    case invalidArgument
    /// Time was up. A write may have happened all the same.
    case deadlineExceeded
    /// What the call is about does not exist.
    case notFound
    /// What the call would make exists.
    case alreadyExists
    /// The user must not do this.
    case permissionDenied
    /// A limit is reached, such as the quota of the store.
    case resourceExhausted
    /// The cluster is not in a state for this.
    case failedPrecondition
    /// What was begun cannot be brought to its end.
    case aborted
    /// A revision that is no longer there, or not yet.
    case outOfRange
    /// The member does not know this call.
    case unimplemented
    /// An answer that makes no sense.
    case `internal`
    /// No member could take the call. A write may have happened all the same.
    case unavailable
    /// A member's data are damaged.
    case dataLoss
    /// The member does not believe the client's token.
    case unauthenticated

    fileprivate init(_ number: Int) { self = Code(rawValue: number) ?? .unknown }
  }

  static func deadlineExceeded(_ connectionError: String? = nil) -> EtcdClientError {
    EtcdClientError(
      .deadlineExceeded, "context deadline exceeded", connectionError: connectionError)
  }

  static let cancelled = EtcdClientError(.cancelled, "context canceled")
  static let closed = EtcdClientError(.cancelled, "the client is closed")
  static let leaseLost = EtcdClientError(.aborted, "the lease was lost")
  static let noEndpoints = EtcdClientError(
    .invalidArgument, "etcdclient: no available endpoints")

  /// Whether this is `error`, told by its text as etcd's own clients do.
  package func matches(_ error: EtcdError) -> Bool { message == error.message }
}

extension EtcdClientError {
  /// Errors of etcd that programs react to.
  public enum Reason: Sendable, CaseIterable {
    /// The revision asked for is no longer kept. See ``EtcdClientError/compactRevision``.
    case compacted
    /// The revision asked for does not exist yet.
    case futureRevision
    /// The lease has expired, was revoked, or never was.
    case leaseNotFound
    /// The lease of a closure was lost while it ran: others may own its keys.
    case leaseLost
    /// The store has reached its quota: it takes no writes until space is freed and the alarm
    /// disarmed.
    case noSpace
    /// The request is larger than members take.
    case requestTooLarge
    /// The member cannot reach a leader.
    case noLeader
    /// The user must not do this.
    case permissionDenied
    /// User or password is wrong.
    case loginFailed
  }

  /// Which of etcd's errors this is; nil if it is none of those.
  public var reason: Reason? {
    switch message {
    case EtcdError.compacted.message: .compacted
    case EtcdError.futureRevision.message: .futureRevision
    case EtcdError.leaseNotFound.message: .leaseNotFound
    case Self.leaseLost.message: .leaseLost
    case EtcdError.noSpace.message: .noSpace
    case EtcdError.requestTooLarge.message: .requestTooLarge
    case EtcdError.noLeader.message: .noLeader
    case EtcdError.permissionDenied.message: .permissionDenied
    case EtcdError.authFailed.message: .loginFailed
    default: nil
    }
  }
}

extension EtcdClientError: CustomStringConvertible, CustomDebugStringConvertible {
  /// As etcd's command line prints it: its own errors by their text alone, the end of the time
  /// limit as Go words it, anything else with the gRPC code.
  public var description: String {
    switch code {
    case .deadlineExceeded: return "context deadline exceeded"
    case .cancelled where message == Self.cancelled.message: return message
    default: break
    }
    if message.hasPrefix("etcdserver: ") || message.hasPrefix("etcdclient: ") { return message }
    return statusDescription
  }

  /// With what the connections had to say: what an uncaught error ends a program with.
  public var debugDescription: String {
    connectionError.map { "\(statusDescription) (\($0))" } ?? statusDescription
  }

  /// The full gRPC form, `rpc error: code = X desc = Y`.
  package var statusDescription: String {
    let code = StatusCode(rawValue: code.rawValue) ?? .unknown
    return GRPCStatus(code, message).description
  }
}
