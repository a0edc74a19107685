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
    let sender: Sender
  }

  fileprivate struct Grant {
    weak var call: Call?
    let sender: Sender
    let at: Instant
    /// Nil once the reservation has expired.
    var permit: SharedPermit?
  }

  /// A connection, not a client, because one connection of a user can hang while the others work.
  fileprivate final class Sender {
    let reserved: Budget
    /// It has not sent a request within its reservation, and gets no other until it has.
    var isStalled = false

    init(within shared: Budget) { reserved = Budget(within: shared) }
  }

  /// This thread's part of ``MemoryBudget/uploads``.
  fileprivate let reserved: Budget
  fileprivate var queue = FairQueue<UInt64, Waiting>()
  fileprivate var granted: [ObjectIdentifier: Grant] = [:]
  fileprivate var senders: [UInt64: Sender] = [:]
  fileprivate var serviceTime = ServiceTime()

  init(reserved: Budget) { self.reserved = reserved }
}

extension AdmissionController {
  func admitUpload(of call: Call, bytes: Int, now: Instant) {
    let id = call.connection?.id ?? call.connectionNumber
    let sender = uploads.senders[id] ?? UploadStage.Sender(within: uploads.reserved)
    uploads.senders[id] = sender
    uploads.queue.append(UploadStage.Waiting(call: call, bytes: bytes, sender: sender), of: id)
    dequeueUploads(now: now)
  }

  /// Lets as many clients go on as there is memory for. Each thread may always have one upload,
  /// because another thread takes the memory that it frees before this one hears of it.
  func dequeueUploads(now: Instant) {
    while !uploads.queue.isEmpty,
      !settings.memory.uploads.isExhausted || uploads.reserved.used == 0,
      let next = uploads.queue.popFirst(where: { mayReserve($0.sender) })?.element
    {
      guard let call = next.call, !call.isOver else { continue }
      guard !isLateUpload(call, uploads.serviceTime, now: now) else {
        refuseUpload(call)
        continue
      }
      uploads.granted[ObjectIdentifier(call)] = UploadStage.Grant(
        call: call, sender: next.sender, at: now,
        permit: SharedPermit(of: next.sender.reserved, bytes: next.bytes))
      call.hasUpload = true
      call.rpc.widenWindow()
      call.connection?.touch()
    }
  }

  func endUpload(of call: Call, now: Instant) {
    guard let grant = uploads.granted.removeValue(forKey: ObjectIdentifier(call)) else { return }
    // A request that was refused or never arrived says nothing about those that are served.
    if call.hasRequest, !call.wasShed, grant.permit != nil {
      uploads.serviceTime.finished(begunAt: grant.at, now: now)
    }
  }

  /// Reservations expire, or a client that stops sending would block all large requests. The call
  /// goes on, and the memory that it really holds is still counted.
  func tickUploads(now: Instant) {
    guard !uploads.senders.isEmpty else { return }
    for sender in uploads.senders.values { sender.isStalled = false }
    for (id, grant) in uploads.granted
    where now >= grant.at + .seconds(Limits.slowClientPatienceSeconds) {
      uploads.granted[id]?.permit = nil
      if grant.call?.hasRequest == false { grant.sender.isStalled = true }
    }
    let serviceTime = uploads.serviceTime
    var late: [Call] = []
    uploads.queue.update { waiting in
      guard let call = waiting.call, !call.isOver else { return nil }
      guard isLateUpload(call, serviceTime, now: now) else { return waiting }
      late.append(call)
      return nil
    }
    for call in late { refuseUpload(call) }
    let active = uploads.senders.filter { id, sender in
      sender.isStalled || sender.reserved.used > 0 || uploads.queue.contains(id)
    }
    uploads.senders = active
  }

  /// A connection reserves no more than it leaves for others.
  private func mayReserve(_ sender: UploadStage.Sender) -> Bool {
    !sender.isStalled && sender.reserved.used < max(1, settings.memory.uploads.available)
  }

  /// A request that has arrived after all may have been proposed, so it cannot be refused.
  private func isLateUpload(_ call: Call, _ serviceTime: ServiceTime, now: Instant) -> Bool {
    !call.hasRequest && call.isTooLate(for: serviceTime, now: now)
  }

  private func refuseUpload(_ call: Call) {
    metrics.countRefusedWrite(of: call.clientName)
    call.finish(Refusal.tooLate.status)
  }
}
