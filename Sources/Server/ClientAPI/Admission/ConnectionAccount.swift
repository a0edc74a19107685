import ApusBase
import ApusScheduling

/// What the ``AdmissionController`` knows of one connection: which of its reads wait, and whether
/// its client takes its responses.
struct ConnectionAccount: ~Copyable {
  /// The connection's part of ``MemoryBudget/responses``.
  let responses: Budget
  /// The part of its output that only refers to watch events, and so takes no memory of its own.
  let sharedOutput = Budget()
  /// The events that its watch streams have not made into output yet.
  let waitingEvents = Budget()
  /// Of reads that had to wait.
  var serviceTime = ServiceTime()
  private var reads = FirstInFirstOut<(call: Call, message: Bytes)>()
  private var readMemory: Permit
  private var unreadMemory: Permit
  private var deliveredBytes = 0
  private var slowSeconds = 0

  init(_ memory: MemoryBudget) {
    responses = Budget(within: memory.responses)
    readMemory = Permit(of: memory.queued)
    unreadMemory = Permit(of: responses)
  }

  // MARK: - Queued reads

  var queuedReads: Int { reads.count }
  var queuedBytes: Int { readMemory.bytes }

  mutating func enqueue(_ call: Call, _ message: Bytes) {
    reads.append((call, message))
    readMemory.resize(to: queuedBytes + message.count + Limits.callOverheadBytes)
  }

  mutating func dequeue() -> (call: Call, message: Bytes)? {
    guard let read = reads.popFirst() else { return nil }
    readMemory.resize(to: queuedBytes - read.message.count - Limits.callOverheadBytes)
    return read
  }

  // MARK: - Unread responses

  var unreadBytes: Int { responses.used + sharedOutput.used + waitingEvents.used }

  /// Whether the client may be disconnected to make room for others.
  var isStalled: Bool { slowSeconds >= Limits.slowClientPatienceSeconds }

  /// Accounts for what waits in the session and in front of the socket.
  mutating func setUnread(bytes: Int) { unreadMemory.resize(to: max(0, bytes - sharedOutput.used)) }

  /// - Parameter delivered: all bytes that the kernel has taken so far.
  mutating func secondPassed(delivered: Int) {
    let isSlow = unreadBytes > (delivered - deliveredBytes) * Limits.slowClientSeconds
    slowSeconds = isSlow ? slowSeconds + 1 : 0
    deliveredBytes = delivered
  }
}
