/// The memory that clients can make a member use (`--memory-budget`), divided by purpose so that
/// one kind of overload does not block the other kinds of work.
public struct MemoryBudget: Sendable {
  /// Below this, the largest ordinary requests and responses would not fit.
  public static let bytesMin = 32 << 20

  /// Requests that are still arriving or being decoded. Beyond it they are refused.
  public let incoming: Budget
  /// Requests that wait for their turn or their result. Beyond it they are refused.
  public let queued: Budget
  /// Responses that are being built or that clients have not read yet. Beyond it large responses
  /// wait, and slow clients are disconnected.
  public let responses: Budget
  /// The largest response that may be built in memory as a whole.
  public let responseBytesMax: Int

  /// - Parameter requestBytesMax: the size of the largest request, several of which always fit.
  public init(bytes: Int = .max, requestBytesMax: Int = 0) {
    let forRequests = max(
      min(bytes / 4, Limits.requestMemoryBytesMax), min(requestBytesMax, .max / 8) * 4)
    incoming = Budget(limit: forRequests)
    queued = Budget(limit: forRequests)
    responses = Budget(limit: bytes / 2)
    responseBytesMax = bytes
  }

  /// The default leaves three quarters for the key index, the Raft log, the store's write buffer,
  /// the page cache, and one response of the largest size.
  ///
  /// - Parameter memory: what the process may use in all.
  public static func defaultBytes(memory: Int) -> Int { max(bytesMin, memory / 4) }
}
