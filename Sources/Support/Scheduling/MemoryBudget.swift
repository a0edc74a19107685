/// The memory that clients can make a member use (`--memory-budget`), divided by purpose so that
/// one kind of overload does not block the other kinds of work.
public struct MemoryBudget: Sendable {
  /// Below this, the largest ordinary requests and responses would not fit.
  public static let bytesMin = 32 << 20

  /// The one pool for requests, from their first bytes until their result. Beyond it they are refused.
  public let requests: Budget
  /// Its part that is still arriving or being decoded. Incomplete requests cannot take all of it.
  public let incoming: Budget
  /// Its part that waits for a turn or a result.
  public let queued: Budget
  /// The requests that clients have been allowed to send in full. This counts promises, not memory.
  public let uploads: Budget
  /// Uploads beyond that, which a proxy can only deliver all together. They are not in the pool.
  public let overflow: Budget
  /// Responses that are being built or that clients have not read yet.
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
      min(bytes / 2, Limits.requestMemoryBytesMax), min(requestBytesMax, .max / 32) * 8)
    requests = Budget(limit: forRequests)
    incoming = Budget(limit: forRequests / 8 * 7, within: requests)
    queued = Budget(limit: forRequests, within: requests)
    responses = Budget(limit: bytes / 2)
    events = Budget(within: responses)
    responseBytesMax = bytes
    uploads = Budget(limit: forRequests / 2)
    overflow = Budget(limit: bytes)
    // The commits in flight and the buffer behind them must fit.
    unstoredBytesMax = max(
      min(bytes / 4, Limits.unstoredBytesMax), 2 * Limits.commitsInFlight * Limits.commitBytes)
  }

  /// Once requests hold this much, their senders wait for ``uploads``. Both amounts fit into the
  /// pool together, and leave room for what is already on its way.
  public var burstBytes: Int { requests.limit / 4 }

  /// The last of the pool is kept for the writes that relieve a member.
  public func admits(isUrgent: Bool) -> Bool {
    requests.available > (isUrgent ? 0 : requests.limit / 16)
  }

  /// The one rule for memory. A connection's share is three times what is free, so it leaves some to
  /// the next, and busy connections end up with equal shares. It may have a slice in any case.
  public static func admits(_ bytes: Int, held: Int, free: Int, slice: Int) -> Bool {
    held / 3 < free || held + bytes <= slice
  }

  /// The rule for responses. The slice shrinks once slices have overdrawn the memory by a quarter.
  ///
  /// - Parameter unsent: memory that is not waited for, because only going on can free it.
  public func admitsResponse(_ bytes: Int, held: Int, ignoring unsent: Int = 0) -> Bool {
    let free = responses.available + unsent
    let slice = free > -responses.limit / 4 ? Limits.sliceBytes : Limits.socketBytesMax
    return Self.admits(bytes, held: max(0, held), free: free, slice: slice)
  }

  /// What is read at once for a streamed range. It shrinks early, so that a crowd of them fits.
  public var pacedSliceBytes: Int {
    min(max(responses.available / 64, Limits.socketBytesMax), Limits.pacedSliceBytes)
  }

  /// The default leaves three quarters for the key index, the Raft log, the store's write buffer,
  /// the page cache, one response of the largest size, and the ``overflow``.
  ///
  /// - Parameter memory: what the process may use in all.
  public static func defaultBytes(memory: Int) -> Int { max(bytesMin, memory / 4) }
}
