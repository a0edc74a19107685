// Settings of a single call.

package import ApusBase

/// Settings of one call.
package struct CallOptions: Sendable {
  package enum Timeout: Sendable, Equatable {
    /// The client's `requestTimeout`.
    case standard
    case never
    /// The member may take any time, but the wait for a connection has the standard limit.
    case whileConnected
    case after(Duration)
    case until(Instant)
  }

  package var timeout = Timeout.standard
  /// Call this member only, whether or not it is among the client's endpoints; nil picks any.
  package var endpoint: Endpoint?
  /// As in the client's configuration; either of the two suffices.
  package var requireLeader = false
  /// Retry until the timeout, however many attempts that takes. The caller guarantees that
  /// applying the request twice is harmless.
  package var isPersistent = false

  package init(
    timeout: Timeout = .standard, endpoint: Endpoint? = nil, requireLeader: Bool = false,
    isPersistent: Bool = false
  ) {
    self.timeout = timeout
    self.endpoint = endpoint
    self.requireLeader = requireLeader
    self.isPersistent = isPersistent
  }
}
