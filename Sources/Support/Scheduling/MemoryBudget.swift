/// The memory that clients can make a member use (`--memory-budget`), divided by purpose so that
/// one kind of overload does not block the other kinds of work.
public struct MemoryBudget: Sendable {
  /// Below this, the largest ordinary requests and responses would not fit.
  public static let bytesMin = 32 << 20

  /// Requests that are still arriving or being decoded. Beyond it they are refused.
  public let incoming: Budget
  /// Reserved for large requests, from their first bytes to their response. Beyond it HTTP/2 makes
  /// their senders wait. What is reserved fits into `incoming`, and later into one client's queue.
  public let uploads: Budget
  /// Requests that wait for their turn or their result. Beyond it they are refused.
  public let queued: Budget
  /// Responses that are being built or that clients have not read yet. Beyond it large responses
  /// wait, and slow clients are disconnected.
  public let responses: Budget
  /// The part of `responses` that is unsent watch events. Each counts once for all its watchers.
  public let events: Budget
  public var watchWindowMax = Limits.watchQueueBytes
  /// The largest response that may be built in memory as a whole.
  public let responseBytesMax: Int
  /// Changes that are applied but not yet in the store's file. Beyond it writes wait.
  public let unstoredBytesMax: Int

  /// - Parameter requestBytesMax: the size of the largest request, several of which always fit.
  public init(bytes: Int = .max, requestBytesMax: Int = 0) {
    let forRequests = max(
      min(bytes / 4, Limits.requestMemoryBytesMax), min(requestBytesMax, .max / 8) * 4)
    incoming = Budget(limit: forRequests)
    queued = Budget(limit: forRequests)
    responses = Budget(limit: bytes / 2)
    events = Budget(within: responses)
    responseBytesMax = bytes
    uploads = Budget(limit: forRequests / 4)
    // The commits in flight and the buffer behind them must fit.
    unstoredBytesMax = max(
      min(bytes / 4, Limits.unstoredBytesMax), 2 * Limits.commitsInFlight * Limits.commitBytes)
  }

  /// Bursts are slowed down once requests hold this much, and no connection has more on its way.
  /// Both amounts and a connection's reservations fit into one client's queue together.
  public var burstBytes: Int { queued.limit / Limits.sharesPerQueue }

  /// The events that one stream may have unsent: a quarter of what is free in their half of
  /// `responses`, so that slow streams stop before they take the memory of reads. Whatever the others
  /// hold, it has its equal share of another eighth.
  public func watchWindow(streams: Int) -> Int {
    let (free, share) = (responses.limit / 2 - events.used, responses.limit / 8 / max(1, streams))
    return min(max(free / 4, share, Limits.socketBytesMax), watchWindowMax)
  }

  /// The default leaves three quarters for the key index, the Raft log, the store's write buffer,
  /// the page cache, and one response of the largest size.
  ///
  /// - Parameter memory: what the process may use in all.
  public static func defaultBytes(memory: Int) -> Int { max(bytesMin, memory / 4) }
}
