import ApusBase
import ApusHTTP
import ApusScheduling

/// Makes clients wait with their requests, instead of refusing them, while memory is short.
///
/// Until then HTTP/2 refills a stream's window as its bytes arrive, so a slow sender delays nobody.
/// After that, clients would fill the memory with halves of requests. So a request also gets a grant
/// for its whole length, oldest first, and can then finish. The grant lasts until the response,
/// which ties the sender's speed to the disk's.
///
/// A proxy forwards frames in order, so a stream that is held back stops those with a grant. If those
/// get no bytes, the others are granted ``MemoryBudget/overflow``, and what does not fit is refused.
struct UploadPolicy: ~Copyable {
  struct Upload {
    let write: Write
    let bytes: Int
    fileprivate let sender: Sender
  }

  final class Grant {
    fileprivate var ofSender = Permit()
    fileprivate var ofMember = Permit()
  }

  /// A connection, and not a client, because one of a client's connections can hang alone.
  fileprivate final class Sender {
    let granted = Budget()
    /// The calls with a grant whose requests have not been proposed yet.
    var unproposed: [(call: Call, expiry: Instant)] = []
    /// What has arrived of its uploads, and for how long nothing has although one may be sent.
    var progress = (bytes: 0, at: Instant.zero)
    var silence = Duration.zero
    var isBlocked: Bool { silence >= Limits.clientActivity }
  }

  private let settings: ServerSettings
  /// This thread's part of ``MemoryBudget/uploads``.
  private let granted: Budget
  private var queue = FairQueue<UInt64, Upload>()
  private var senders: [UInt64: Sender] = [:]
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
    let sender = senders[connection] ?? Sender()
    senders[connection] = sender
    let upload = Upload(write: write, bytes: bytes + Limits.callOverheadBytes, sender: sender)
    queue.append(upload, of: connection)
    fruitlessAt = nil
  }

  /// A thread without a grant always gets one, because another thread takes what it frees before
  /// this one hears of it.
  mutating func next() -> Upload? {
    guard !queue.isEmpty, fruitlessAt != granted.available else { return nil }
    let memory = settings.memory
    let left = min(granted.available, memory.requests.available - memory.burstBytes / 2)
    let free = min(max(left, granted.used == 0 ? 1 : 0), settings.clientQueueBytes / 3 + 1)
    let slice = min(Limits.firstWindowBytesMin, memory.requests.available / 256)
    let next = queue.popFirst(
      where: {
        $0.sender.isBlocked
          ? $0.bytes <= memory.overflow.available
          : MemoryBudget.admits($0.bytes, held: $0.sender.granted.used, free: free, slice: slice)
      }, dropping: { $0.write.state != .arriving })
    fruitlessAt = next == nil ? granted.available : nil
    return next?.element
  }

  func grant(_ upload: Upload, to call: Call, now: Instant) {
    let (grant, sender, overflows) = (Grant(), upload.sender, upload.sender.isBlocked)
    grant.ofSender = Permit(of: sender.granted, bytes: upload.bytes)
    grant.ofMember = Permit(of: overflows ? settings.memory.overflow : granted, bytes: upload.bytes)
    (call.upload, upload.write.isOverflow) = (grant, overflows)
    if overflows { call.rpc.leaveReceiveBudget() } else { sender.progress.at = now }
    sender.unproposed.append((call, overflows ? .never : now + Limits.slowClientPatience))
  }

  /// - Returns: the writes to refuse, because they may be what blocks their connection.
  mutating func tick(now: Instant) -> [Write] {
    var (refused, waitingBytes, starved) = ([Write](), [UInt64?: Int](), Set<UInt64?>())
    queue.update { [room = settings.memory.overflow.available] in
      guard $0.write.state == .arriving else { return nil }
      waitingBytes[$0.write.call?.connectionID, default: 0] += $0.write.call?.rpc.partialBytes ?? 0
      guard $0.sender.isBlocked, $0.bytes > room else { return $0 }
      starved.insert($0.write.call?.connectionID)
      if $0.sender.silence >= Limits.slowClientPatience { refused.append($0.write) }
      return $0
    }
    for (id, sender) in senders {
      sender.unproposed.removeAll { $0.call.upload == nil || $0.call.write?.waiter != nil }
      // A grant that is not used soon counts only against its sender, so that it blocks no other.
      for (call, end) in sender.unproposed where end <= now { call.upload?.ofMember.resize(to: 0) }
      let arriving = sender.unproposed.filter { !$0.call.hasRequest }
      let bytes = arriving.reduce(waitingBytes[id] ?? 0) { $0 + 1 + $1.call.rpc.partialBytes }
      if arriving.isEmpty || bytes != sender.progress.bytes { sender.progress = (bytes, now) }
      sender.silence = now - sender.progress.at
      // A paused client looks like a blocked proxy, and must not keep the overflow from a real one.
      if sender.silence >= Limits.slowClientPatience, !starved.isEmpty, !starved.contains(id) {
        refused += arriving.compactMap(\.call.write).filter(\.isOverflow)
      }
      if sender.granted.used == 0, !queue.contains(id) { senders[id] = nil }
    }
    fruitlessAt = nil
    return refused
  }
}
