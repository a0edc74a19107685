public import ApusActors
import ApusStorage

/// The threads of the store's readers, and what decides when they are used.
public struct ReaderSettings: Sendable {
  /// One for each reader. Without any, the store reads everything itself.
  public var executors: [any ActorExecutor] = []
  /// For the ``PreviousValueReader``, whose long jobs must not hold up ranges. The default is the store's.
  public var previousValueExecutor: (any ActorExecutor)?
  /// Whether readers have CPUs of their own. Otherwise they help only by waiting for the disk.
  public var hasSpareCores = false
  /// Whether the files count as cold until ``StoreInput/filesReadAhead``.
  public var awaitsReadAhead = false
  /// A simulation replaces it.
  public var pageFaults: @Sendable () -> Int = majorPageFaults

  public init() {}
}
