public import ApusScheduling

extension KVStore {
  public struct Settings: Sendable {
    /// Bytes beyond which this member raises the NOSPACE alarm; nil = no quota.
    public var quotaBytes: Int64?
    public var spacePolicy = SpacePolicy.manual
    /// The time by which a new leader extends all leases.
    public var electionTimeout: Duration
    /// The interval between watch progress notifications, in ticks.
    public var progressTicks: Int
    /// An entry that takes longer than this to apply is reported as slow.
    public var slowApply: Duration
    /// Records that compaction removes in one slice.
    public var compactionBatch: Int
    /// The pause between two slices. Without one, compaction yields only to work that is waiting.
    public var compactionPause: Duration?
    public var memory = MemoryBudget()
    public var readers = ReaderSettings()
    /// Shared with the client servers.
    public let quotas = SharedQuotas()
    public let load = SharedLoad()
    /// The longest delay of an LMDB commit, in ticks and in applied entries.
    public var commitTicks = 1
    public var commitEntries: UInt64 = 10_000

    public init(
      quotaBytes: Int64?, electionTimeout: Duration,
      progressTicks: Int, slowApply: Duration, compactionBatch: Int
    ) {
      self.compactionBatch = compactionBatch
      self.slowApply = slowApply
      self.quotaBytes = quotaBytes
      self.electionTimeout = electionTimeout
      self.progressTicks = progressTicks
    }
  }
}
