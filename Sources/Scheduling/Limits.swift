/// The fixed limits of flow control, each with its reason. Limits that depend on the machine are in
/// ``MemoryBudget``. `LimitsTests` asserts the relations that the comments state.
public enum Limits {
  // MARK: - Writes

  /// The writes that may queue in front of the disks and the store, in addition to those that are
  /// crossing the network. This much keeps group commit efficient, and a small write that arrives
  /// behind it waits only a few milliseconds.
  public static let writeQueueBytes = 2 << 20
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
  /// The default of `--read-window`. With 256, a client that keeps 1,024 reads in flight gets a
  /// fifth fewer responses.
  public static let readWindow = 1024
  /// Responses up to this size never wait for memory, so that health checks, locks and ordinary
  /// reads go on while other clients have used it up.
  public static let smallResponseBytes = 16 << 10
  /// What a range that is sent while it is read can hold in the store and on its way to the socket.
  public static let pacedResponseBytes = 1536 << 10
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
  /// While memory for responses is short, a client that has been slow for this many seconds is
  /// disconnected. A garbage collection or a retransmission timeout is over sooner.
  public static let slowClientPatienceSeconds = 5
}
