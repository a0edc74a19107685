public import ApusBase
public import ApusStorage

/// Why a lease operation was refused.
public enum LeaseError: Error, Equatable, Sendable {
  case notFound
  case exists
  case ttlTooLarge
  /// Only the leader keeps clocks.
  case notPrimary
}

/// What the owner must store, in the transaction that applies the operation.
public enum LeaseEffect: Equatable, Sendable {
  case put(LeaseRecord)
  case delete(LeaseID)
}

public struct LeaseRevocation: Equatable, Sendable {
  /// Keys that were attached, in byte order: to be deleted in one revision.
  public let keys: [Bytes]
  public let effect: LeaseEffect
}

/// The answer to a keepalive.
public enum RenewOutcome: Equatable, Sendable {
  /// Granted TTL in seconds, running anew.
  case renewed(ttl: Int64)
  /// Unknown: the client is told TTL 0.
  case notFound
  /// Expired and not renewed. Wait until its revocation is applied, then tell the client TTL 0.
  case expiredPendingRevoke
  /// A checkpoint is stored or on its way, and would let a new leader expire the lease too early.
  /// Propose a checkpoint of 0 for it, and renew again once that is applied.
  case clearCheckpointFirst
  case notPrimary
}

/// The first and the last of the keys that are attached to a lease.
struct KeySpan: Equatable, Sendable {
  private let first: Bytes
  private let last: Bytes

  /// Nil if there are no keys.
  init?(_ keys: SortedKeys) {
    guard let first = keys.first, let last = keys.last else { return nil }
    (self.first, self.last) = (first, last)
  }

  var range: KeyRange { .span(start: first, end: last + [0]) }
}

/// What it takes to renew a lease without its ``Lessor``.
struct LeaseSummary: Equatable, Sendable {
  let ttl: Int64
  /// nil while no clock runs here, or a checkpoint has to be taken back first.
  var deadline: Instant?
  let keys: KeySpan?
}

public struct LeaseTimeToLive: Equatable, Sendable {
  /// Seconds left, truncated toward zero; negative when overdue by a second or more.
  public let remaining: Int64
  public let granted: Int64
}

public struct LeaseCheckpoint: Equatable, Sendable {
  public let id: LeaseID
  /// Seconds left, rounded up.
  public let remainingTTL: Int64

  public init(id: LeaseID, remainingTTL: Int64) {
    self.id = id
    self.remainingTTL = remainingTTL
  }
}
