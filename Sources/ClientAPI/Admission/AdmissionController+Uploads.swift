import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI

/// The requests that are larger than their stream's first HTTP/2 window.
///
/// A gRPC message begins with its length, so its memory is reserved before the client may send the
/// rest. The reservation lasts until the response, which ties the sender's speed to the disk's.
struct UploadStage: ~Copyable {
  fileprivate struct Waiting {
    /// Weak, so that a cancelled call is freed before its turn.
    weak var call: Call?
    let bytes: Int
  }

  /// This thread's part of ``MemoryBudget/uploads``.
  fileprivate let reserved: Budget
  fileprivate var queue = FairQueue<UInt64, Waiting>()
  fileprivate var granted: [ObjectIdentifier: (permit: SharedPermit, at: Instant)] = [:]
  fileprivate var serviceTime = ServiceTime()

  init(reserved: Budget) { self.reserved = reserved }
}

extension AdmissionController {
  func admitUpload(of call: Call, bytes: Int, now: Instant) {
    uploads.queue.append(UploadStage.Waiting(call: call, bytes: bytes), of: call.connectionNumber)
    dequeueUploads(now: now)
  }

  /// Lets as many clients go on as there is memory for. Each thread may always have one upload,
  /// because another thread takes the memory that it frees before this one hears of it.
  func dequeueUploads(now: Instant) {
    while !uploads.queue.isEmpty,
      !settings.memory.uploads.isExhausted || uploads.reserved.used == 0,
      let next = uploads.queue.popFirst()?.element
    {
      guard let call = next.call, !call.isOver else { continue }
      // A request that has arrived after all may have been proposed, so it cannot be refused.
      if !call.hasRequest, call.isTooLate(for: uploads.serviceTime, now: now) {
        metrics.countRefusedWrite(of: call.clientName)
        call.finish(Refusal.tooLate.status)
        continue
      }
      let permit = SharedPermit(of: uploads.reserved, bytes: next.bytes)
      uploads.granted[ObjectIdentifier(call)] = (permit, now)
      call.hasUpload = true
      call.rpc.widenWindow()
      call.connection?.touch()
    }
  }

  func endUpload(of call: Call, now: Instant) {
    guard let grant = uploads.granted.removeValue(forKey: ObjectIdentifier(call)) else { return }
    // The quick end of a write that was refused says nothing about those that are served.
    if !call.wasShed { uploads.serviceTime.finished(begunAt: grant.at, now: now) }
  }

  /// Reservations expire, or a client that stops sending would block all large requests. The call
  /// goes on, and the memory that it really holds is still counted.
  func tickUploads(now: Instant) {
    guard !uploads.granted.isEmpty else { return }
    uploads.granted = uploads.granted.filter {
      now < $0.value.at + .seconds(Limits.slowClientPatienceSeconds)
    }
    uploads.queue.update { $0.call?.isOver == false ? $0 : nil }
  }
}
