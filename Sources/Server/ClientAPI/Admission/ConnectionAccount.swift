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
  private var sample = (at: Instant.zero, delivered: 0)
  private(set) var bytesPerSecond = 0.0
  private var slowSince = Instant.never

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
  var isStalled: Bool { sample.at >= slowSince + Limits.slowClientPatience }

  /// Accounts for what waits in the session and in front of the socket.
  mutating func setUnread(bytes: Int) { unreadMemory.resize(to: max(0, bytes - sharedOutput.used)) }

  /// A client is slow only while it refuses bytes, and only by those that it has been offered.
  ///
  /// - Parameter delivered: all bytes that the kernel has taken so far.
  mutating func observe(delivered: Int, isRefusing: Bool, now: Instant) {
    bytesPerSecond = Double(delivered - sample.delivered) / now.seconds(since: sample.at)
    let needed = Double(responses.used + sharedOutput.used) / Double(Limits.slowClientSeconds)
    slowSince = isRefusing && bytesPerSecond < needed ? min(slowSince, now) : .never
    sample = (now, delivered)
  }
}
