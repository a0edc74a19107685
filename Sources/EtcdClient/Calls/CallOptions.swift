// What a single call may choose.

/// Settings of one call.
package struct CallOptions: Sendable {
  package enum Timeout: Sendable, Equatable {
    /// The client's `requestTimeout`.
    case standard
    case never
    case after(Duration)
  }

  package var timeout = Timeout.standard
  /// Call this member only, whether or not it is among the client's endpoints; nil picks any.
  package var endpoint: Endpoint?
  /// As in the client's configuration; either of the two suffices.
  package var requireLeader = false

  package init(
    timeout: Timeout = .standard, endpoint: Endpoint? = nil, requireLeader: Bool = false
  ) {
    self.timeout = timeout
    self.endpoint = endpoint
    self.requireLeader = requireLeader
  }
}

extension Duration {
  /// For a timer that must not fire before this is over: the loop's may be a millisecond early.
  var timerDelay: Duration { max(self, .zero) + .milliseconds(1) }
}
