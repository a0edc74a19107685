/// The fixed limits of flow control, each with its reason. Limits that depend on the machine are in
/// ``MemoryBudget``. `LimitsTests` asserts the relations that the comments state.
public enum Limits {
  // MARK: - Writes

  /// The writes that may queue in front of the disks and the store, in addition to those that are
  /// crossing the network. This much keeps group commit efficient, and a small write that arrives
  /// behind it waits only a few milliseconds.
  public static let writeQueueBytes = 2 << 20
  /// The time in which even a small host works that queue off: 10,000 operations or 20 MB a second.
  public static let writeQueueTime: Duration = .milliseconds(100)
  /// While several clients are active, each may fill one of this many shares of that queue.
  public static let sharesPerQueue = 8
  /// A client counts as active for this long after its last request.
  public static let clientActivity: Duration = .seconds(1)
  /// Applying one operation takes about as long as replicating this many bytes.
  public static let operationCost = 2 << 10
  /// What a client may write in one round of the fair queue: a few small writes, and far less than
  /// a share.
  public static let writeQuantum = 2 * operationCost

  // MARK: - Memory

  /// The memory that a waiting call needs besides its request.
  public static let callOverheadBytes = 1 << 10
  /// The default of `--client-queue-bytes`.
  public static let clientQueueBytes = 256 << 20
  /// The most that requests may hold, however large the machine is. Working off more than this
  /// would take longer than a request may last. It leaves room for other clients beside one that
  /// has filled its own queue.
  public static let requestMemoryBytesMax = 2 * clientQueueBytes
  /// So many large requests can wait for memory at once, each with its first HTTP/2 window, unless
  /// that would make the window smaller than the protocol's default (RFC 9113, 6.9.2).
  public static let waitingUploads = 4096
  public static let firstWindowBytesMin = 65_535
  /// The default of `--read-window`. With 256, a client that keeps 1,024 reads in flight gets a
  /// fifth fewer responses. A stream of watches or keepalives may have as many unanswered requests.
  public static let readWindow = 1024
  /// Responses up to this size never wait for memory, so that health checks, locks and ordinary
  /// reads go on while other clients have used it up.
  public static let smallResponseBytes = 16 << 10
  /// The same for the `prev_kv` of a write. A whole read window of these takes 64 MiB.
  public static let immediatePreviousBytes = 64 << 10
  /// Responses that are built in memory may grow to this size side by side. Beyond it they take
  /// turns, so that they finish one by one instead of all holding their rows at once.
  public static let concurrentResponseBytes = 4 << 20
  /// Converting a message between JSON and protobuf takes about this multiple of its size: the
  /// message, its decoded form and the text.
  public static let jsonExpansion = 4

  // MARK: - Slow clients

  /// A client is slow if, at its current rate, it needs more than this many seconds to read the
  /// responses that are waiting for it.
  public static let slowClientSeconds = 30
  /// While memory or descriptors are short, a client that has been slow or idle for this long
  /// is disconnected. A garbage collection or a retransmission timeout is over sooner.
  public static let slowClientPatience: Duration = .seconds(5)
  /// A compaction waits this long for the watchers that it has overtaken, if their clients read.
  /// A stream that reads nothing may keep the files of its previous values open for as long.
  public static let watcherGrace: Duration = .seconds(60)
  /// What is left of that wait once a physical compaction or a defragmentation is requested. It is a
  /// small part of the 5 s for which `etcdctl` waits.
  public static let urgentWatcherGrace: Duration = .seconds(1)

  // MARK: - The event loop

  /// The time for one step of an iteration: reading from clients, handling the messages of actors, or
  /// writing to clients. All steps together stay well below a heartbeat interval.
  public static let workTimePerTurn: Duration = .milliseconds(4)
  /// The part of it that one connection's requests may take.
  public static let readTimePerTurn: Duration = .milliseconds(1)
  /// What is written to one connection per iteration.
  public static let outputBytesPerTurn = 256 << 10

  // MARK: - Connections and streams

  /// The output that may wait in the kernel, where no keepalive can pass it: 130 ms at 4 Mbit/s.
  public static let socketBytesMax = 64 << 10
  /// The events that may wait for a client before its watchers stop, to catch up later. That is two
  /// write queues with their previous values.
  public static let watchQueueBytes = 8 << 20
  /// A revision with more changes, or whose previous values exceed such a queue, leaves those values in
  /// the store until they are sent. This is etcd's limit for the operations of a transaction.
  public static let eventsWithImmediatePrevious = 128
  /// The connections that may wait for the member to join its cluster.
  public static let earlyConnectionsMax = 1024

  // MARK: - Lease keepalives

  /// A forwarded lease ID takes up to 11 bytes, and the peer port accepts a body of 64 KiB.
  public static let renewalsPerBatch = 4096
  /// More than one, so that a batch need not wait a round trip for the previous one.
  public static let renewalBatchesMax = 4
  /// For a leader that takes no batches. The transport has fewer connections, so none is idle.
  public static let singleRenewalsMax = 2048

  // MARK: - The Raft log

  /// The entries that may be on their way to one follower: enough for 1 Gbit/s at a round trip of 500 ms.
  public static let inflightLogBytesMax = 64 << 20
  /// The entries that may wait for a quorum at the leader. Further proposals are dropped.
  public static let uncommittedLogBytesMax = 256 << 20
  /// The committed entries that a member applies before its own WAL has them: two seconds of 5,000
  /// writes of 3 KB a second.
  public static let applyAheadBytesMax = 32 << 20
  /// The entries that may wait in memory while the WAL's disk is full. A follower never gets more.
  public static let unwrittenLogBytesMax = 2 * inflightLogBytesMax
  /// Every member keeps this much of the log in memory, since it may be the next leader. That is
  /// more than a write window, so only a follower that has fallen behind is served from the WAL.
  public static let retainedLogBytes = 16 << 20
  /// The WAL that is kept for a follower, as a multiple of the quota. One that can catch up at all
  /// lacks less than the store's size when its snapshot has arrived, and it needs time to install that.
  public static let retainedLogQuotas: Int64 = 4
  /// The bytes of an arriving snapshot that may wait for the disk.
  public static let snapshotQueueBytes = 8 << 20
  /// Writes wait while more entries than this are committed but not applied, as in etcd,
  /// but only if the store has been behind for `applyLagPatience`.
  public static let applyLagEntriesMax: UInt64 = 5000
  public static let applyLagPatience: Duration = .milliseconds(500)

  // MARK: - Slices of the store's jobs

  // A slice takes about a quarter of a millisecond. It is counted rather than timed, so that a
  // simulation repeats.

  /// The keys or records that a slice of reading looks at, and the bytes that it copies.
  public static let sliceVisits = 250
  public static let sliceBytes = 256 << 10
  /// The watchers of closed streams that a slice removes.
  public static let watcherRemovalsPerSlice = 250
  /// Measuring a paced range copies nothing, and for most keys it looks only at the index.
  public static let measuringVisits = 32 * sliceVisits
  /// Each slice of a paced range costs two handoffs between threads, so it is longer than others.
  /// A range is paced if it exceeds one slice, and is read on while less than one waits for its client.
  public static let pacedSliceVisits = 4 * sliceVisits
  public static let pacedSliceBytes = 2 * sliceBytes
  /// The rows in one message of a `RangeStream`, unless they exceed two such slices.
  public static let streamPartRows = 10_000
  /// The keys and revisions of the index that a slice of compaction looks at, and the records that it hashes.
  public static let compactionKeysPerSlice = 4_000
  public static let compactionMarksPerSlice = 8_000
  public static let compactionHashRecordsPerSlice = 1_000
  /// Compaction gets a slice for this many new revisions. It visits each record once to hash it and
  /// once to remove it, so it then works twice as fast as single puts of small values.
  public static let revisionsPerCompactionSlice = compactionHashRecordsPerSlice / 4
  /// The same for large values: half of the bytes that a slice hashes.
  public static let bytesPerCompactionSlice = 1 << 20
  /// Requests wait during a round, so even the batch of a follower that catches up earns no more.
  public static let compactionSlicesPerRoundMax = 64
  /// The first replies of a batch leave after this time, so that another thread sends them while
  /// the rest is applied.
  public static let replyDelayMax: Duration = .microseconds(250)

  // MARK: - Readers

  /// Reading this many records from memory costs less than handing them to a reader.
  public static let inlineRowsMax = 16
  /// The rows, or the history for lagging watchers, that a reader is given at once.
  public static let readerBatchBytes = 1 << 20
  /// So many major page faults in a row show that the files are cold. Single ones occur on warm files too.
  public static let coldPageFaults = 4
  /// Then all reads go to the readers for this long.
  public static let coldTime: Duration = .seconds(10)
  /// After this long without work, a reader gives up its view and its cache.
  public static let readerIdleTime: Duration = .seconds(30)

  // MARK: - Commits of the store

  /// A write buffer of this size is committed without waiting for a tick.
  public static let commitBytes = 8 << 20
  /// One of this size is committed at the next tick, because a long commit delays the WAL's syncs.
  public static let earlyCommitBytes = 256 << 10
  /// With this many unfinished commits the disk is the bottleneck, and the next buffer grows instead.
  public static let commitsInFlight = 2
  /// The changes that a follower with a full disk keeps in memory.
  public static let unstoredBytesMax = 256 << 20
  /// Compaction commits after this many times `--compaction-batch-limit` removals. That bounds the
  /// pages that LMDB copies, and lets later writes reuse the freed space.
  public static let compactionBatchesPerCommit = 3

  // MARK: - Background disk work

  /// Defragmenting and collecting value files leave half of the disk's time to the WAL.
  public static let maintenance = DiskThrottle(
    restPerWork: 1, restMin: .milliseconds(1), restMax: .milliseconds(50))
  /// A defragmentation stops resting when it has this many bytes of commits to repeat.
  public static let defragmentJournalBytes = 128 << 20
  /// Freeing a deleted file rests longer, because the file system does most of that work later.
  public static let freeing = DiskThrottle(
    restPerWork: 1, restMin: .milliseconds(4), restMax: .milliseconds(50))
  /// Nobody waits for the scrubber, so it takes a tenth.
  public static let scrubbing = DiskThrottle(restPerWork: 9, restMin: .zero, restMax: .seconds(5))
}

/// How long background work leaves the disk to others after each slice.
///
/// Such work cannot yield to waiting requests as the store's jobs do, because those wait in the
/// kernel, where it cannot see them. A slice takes longer on a busy disk, and so does the rest.
public struct DiskThrottle: Sendable {
  let restPerWork: Int
  let restMin: Duration
  /// A slice during which the process was suspended must not cause a long rest.
  let restMax: Duration

  public func rest(after work: Duration) -> Duration { min(restMin + work * restPerWork, restMax) }
}
