// The one error type of the client.

import ApusBase
import ApusHTTP
package import EtcdAPI

/// The error of a failed call.
///
/// ``code`` is the gRPC status code. ``reason`` identifies the etcd errors that programs commonly
/// handle:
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
  /// The gRPC status code.
  public let code: Code
  /// The error text of the server or the client.
  public let message: String
  /// For a watch that failed with ``Reason/compacted``: the oldest revision that is still
  /// available.
  public internal(set) var compactRevision: Int64?
  /// The last connection error, if the call timed out while it waited for a connection.
  public let connectionError: String?
  /// The trailer `grpc-status-details-bin`: a `google.rpc.Status` in base64. etcd sends none.
  package private(set) var details: String?

  package init(_ code: Code, _ message: String, connectionError: String? = nil) {
    self.code = code
    self.message = message
    self.connectionError = connectionError
  }

  package init(_ error: EtcdError) {
    self.init(Code(error.code.rawValue), error.message)
  }

  init(_ status: GRPCStatus, details: String? = nil) {
    self.init(Code(status.code.rawValue), status.message)
    self.details = details
  }

  var status: GRPCStatus { GRPCStatus(StatusCode(rawValue: code.rawValue) ?? .unknown, message) }

  /// The gRPC status codes.
  public enum Code: Int, Sendable {
    /// The task was cancelled, or the client was closed.
    case cancelled = 1
    /// An error without a specific code. See the message.
    case unknown
    /// The request or a value is invalid.
    case invalidArgument
    /// The call timed out. A write may still have been applied.
    case deadlineExceeded
    /// The lease, member or other object does not exist.
    case notFound
    /// The object to be created exists already.
    case alreadyExists
    /// The user lacks the permission.
    case permissionDenied
    /// A limit was reached, such as the storage quota.
    case resourceExhausted
    /// The cluster's current state does not allow the call.
    case failedPrecondition
    /// The lease was lost, or a transaction kept conflicting.
    case aborted
    /// The revision was compacted or does not exist yet.
    case outOfRange
    /// The server does not implement the call.
    case unimplemented
    /// The response is malformed, or the server had an internal error.
    case `internal`
    /// No member could handle the call. A write may still have been applied.
    case unavailable
    /// A member's data is corrupt.
    case dataLoss
    /// The client's token is invalid.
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

  /// Whether the cause is an outage or an overload, which long-running work should outlast.
  var isTemporary: Bool {
    code == .unavailable || code == .deadlineExceeded || matches(.tooManyRequests)
  }
}

extension EtcdClientError {
  /// The errors that programs commonly handle.
  public enum Reason: Sendable, CaseIterable {
    /// The requested revision was compacted. See ``EtcdClientError/compactRevision``.
    case compacted
    /// The requested revision does not exist yet.
    case futureRevision
    /// The lease has expired, was revoked, or never existed.
    case leaseNotFound
    /// The lease of a closure was revoked or could not be renewed in time. Another client may hold
    /// the lock now.
    case leaseLost
    /// The store has reached its quota. It refuses writes until space is freed and the alarm is
    /// disarmed.
    case noSpace
    /// The request exceeds the server's `--max-request-bytes`.
    case requestTooLarge
    /// The member has no leader.
    case noLeader
    /// The user lacks the permission.
    case permissionDenied
    /// The user name or password is wrong.
    case loginFailed
  }

  /// The specific error, or nil if it is not one of the ``Reason`` cases.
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
  /// The error as `etcdctl` prints it: etcd's own errors and timeouts as plain text, and other
  /// errors with their gRPC code.
  public var description: String {
    switch code {
    case .deadlineExceeded: return "context deadline exceeded"
    case .cancelled where message == Self.cancelled.message: return message
    default: break
    }
    if message.hasPrefix("etcdserver: ") || message.hasPrefix("etcdclient: ") { return message }
    return statusDescription
  }

  /// The gRPC code, the message and the connection error. Swift prints this for an uncaught error.
  public var debugDescription: String {
    connectionError.map { "\(statusDescription) (\($0))" } ?? statusDescription
  }

  /// The full gRPC form, `rpc error: code = X desc = Y`.
  package var statusDescription: String { status.description }
}
