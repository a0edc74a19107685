import ApusBase
import ApusScheduling

/// Makes clients wait with their requests, instead of refusing them, while memory is short.
///
/// Until then HTTP/2 refills a stream's window as its bytes arrive, so a slow sender delays nobody.
/// After that, clients would fill the memory with halves of requests. So a request also gets a grant
/// for its whole length, oldest first, and can then finish. The grant lasts until the response,
/// which ties the sender's speed to the disk's.
struct UploadPolicy: ~Copyable {
  struct Upload {
    let write: Write
    let bytes: Int
    /// The grants of a connection, not of a client, because one of its connections can hang alone.
    fileprivate let sender: Budget
  }

  final class Grant {
    fileprivate let ofSender: Permit
    fileprivate var ofMember: Permit

    fileprivate init(_ upload: Upload, _ granted: Budget) {
      ofSender = Permit(of: upload.sender, bytes: upload.bytes)
      ofMember = Permit(of: granted, bytes: upload.bytes)
    }
  }

  private struct Expiry {
    weak var call: Call?
    let at: Instant
  }

  private let settings: ServerSettings
  /// This thread's part of ``MemoryBudget/uploads``.
  private let granted: Budget
  private var queue = FairQueue<UInt64, Upload>()
  private var senders: [UInt64: Budget] = [:]
  private var expiries = FirstInFirstOut<Expiry>()
  /// What was available when the queue was last searched in vain, which is not worth repeating.
  private var fruitlessAt: Int?

  init(_ settings: ServerSettings) {
    self.settings = settings
    granted = Budget(within: settings.memory.uploads)
  }

  /// Whether even the small requests of a connection should wait for grants. Closing the window of
  /// the whole connection instead would stop its keepalives, and the requests that could finish.
  func narrowsWindow(of connection: UInt64, openCalls: Int, isNarrow: Bool) -> Bool {
    let (memory, used) = (settings.memory, settings.memory.requests.used)
    // Widening the first window would let all waiting requests in at once.
    if isNarrow { return used > memory.burstBytes || queue.contains(connection) }
    // Many connections with few calls each can make a burst together.
    let isBusy = openCalls * Limits.firstWindowBytesMin > Limits.writeQueueBytes
    return used > (isBusy ? 1 : 2) * memory.burstBytes
  }

  mutating func append(_ write: Write, bytes: Int, connection: UInt64) {
    let sender = senders[connection] ?? Budget()
    senders[connection] = sender
    let upload = Upload(write: write, bytes: bytes + Limits.callOverheadBytes, sender: sender)
    queue.append(upload, of: connection)
    fruitlessAt = nil
  }

  /// A connection leaves a third as much as it takes. One that has no grant always gets a small one.
  /// So does a thread, because another thread takes what it frees before this one hears of it.
  mutating func next() -> Upload? {
    guard !queue.isEmpty, fruitlessAt != granted.available else { return nil }
    let memory = settings.memory
    let free = min(granted.available, memory.requests.available - memory.burstBytes / 2)
    let share = min(max(3 * free, granted.used == 0 ? 1 : 0), settings.clientQueueBytes)
    let small = min(Limits.firstWindowBytesMin, memory.requests.available / 256)
    let next = queue.popFirst(
      where: { $0.sender.used < share || $0.sender.used == 0 && $0.bytes <= small },
      dropping: { $0.write.state != .arriving })
    fruitlessAt = next == nil ? granted.available : nil
    return next?.element
  }

  mutating func grant(_ upload: Upload, to call: Call, now: Instant) {
    call.upload = Grant(upload, granted)
    expiries.append(Expiry(call: call, at: now + .seconds(Limits.slowClientPatienceSeconds)))
  }

  /// A grant that is not used soon counts only against its sender, or silent clients would block all others.
  mutating func tick(now: Instant) {
    while let first = expiries.first, first.call == nil || first.at <= now {
      guard let call = expiries.popFirst()?.call, call.write?.waiter == nil else { continue }
      call.upload?.ofMember.resize(to: 0)
    }
    fruitlessAt = nil
    queue.update { $0.write.state == .arriving ? $0 : nil }
    for (id, sender) in senders where sender.used == 0 && !queue.contains(id) { senders[id] = nil }
  }
}
