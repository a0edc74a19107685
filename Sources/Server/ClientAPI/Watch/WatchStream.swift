import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import StoreActor

/// A cursor over the outputs of one stream. Their events stay shared with other streams, and become
/// messages only when the client has taken the earlier ones.
final class WatchStream: CallObserver {
  /// On UNAVAILABLE, Go's client logs in again and resumes its watchers (`run` in clientv3's watch.go,
  /// and `streamClientInterceptor` in retry_interceptor.go).
  static let loginEnded = EtcdError(
    .unavailable,
    "apus: authentication was enabled, or the user has changed: log in and watch again")

  let id: UInt64
  let call: Call
  private unowned let service: WatchService
  private let consumer: ((Bytes) -> Void)?
  private var waiting = FirstInFirstOut<WatchDelivery>()
  /// The next output of the first delivery.
  private var position = 0
  private var waitingMemory: Permit
  private var waitingEvents: Permit
  private var waitingAnswers = 0
  /// The large batch that the connection is sending. Keeping it keeps its events accounted for.
  private var lent: (WatchBatch, SharedPermit)?
  /// The outputs before `position`, while their previous values are being fetched.
  private var deferred: DeferredMessages?
  private var lastReceipt = 0
  /// While deliveries wait: what the client had taken at the last check, and when the next is due.
  private var progress = (takenBytes: 0, dueAt: Instant.never)
  private var hasEnded = false
  private(set) var awaitsMemory = false {
    didSet { if awaitsMemory { service.schedule(self) } }
  }
  private(set) var lentAt = Instant.zero
  var unnoticed = UnnoticedEnds()

  init(id: UInt64, _ call: Call, _ service: WatchService, _ consumer: ((Bytes) -> Void)?) {
    (self.id, self.call, self.service, self.consumer) = (id, call, service, consumer)
    waitingMemory = Permit(of: call.pipeline.member.settings.memory.events)
    waitingEvents = Permit(of: call.connection?.account.waitingEvents)
  }

  /// When a tick has work for this stream.
  var dueAt: Instant {
    awaitsMemory ? .zero : min(call.deadline ?? .never, unnoticed.deadline, progress.dueAt)
  }

  func clientFinished() { unnoticed.clientFinished() }

  func add(_ delivery: WatchDelivery) {
    if let slice = delivery.slice { return received(slice) }
    if waiting.count == 0, send(delivery) { return }
    waiting.append(delivery)
    count(delivery, times: 1)
    if progress.dueAt == .never {
      progress = (takenBytes, call.pipeline.member.now + .seconds(1))
      service.schedule(self)
    }
    // The store answers requests even if the window is full, so they have to stop too.
    if waitingAnswers > Limits.readWindow { call.pauseReceiving() }
  }

  private func received(_ slice: WatchSlice) {
    switch slice {
    case .events(let encoded):
      deferred?.received(encoded)
      becameWritable()
    case .damaged: call.fail(EtcdError(KVError.damagedValue))
    case .overdue:
      call.pipeline.member.log.warn(
        "ending a watch stream whose client does not read its events in time, "
          + "because their previous values take disk space", ("remote-addr", call.clientAddress))
      call.fail(
        EtcdError(.unavailable, "apus: the client has not read its events in time: watch again"))
    }
  }

  private func confirm(_ receipt: Int) {
    lastReceipt = receipt
    service.tell(.sent(id, receipt: receipt))
  }

  private var takenBytes: Int { call.sentBytes - call.queuedBytes }

  /// One message can take minutes, and the store must know that the client still reads, or would.
  func reportProgress(now: Instant) {
    guard now >= progress.dueAt else { return }
    if waiting.count > 0, takenBytes != progress.takenBytes || call.takesMore {
      confirm(lastReceipt)
    }
    progress = (takenBytes, waiting.count > 0 ? now + .seconds(1) : .never)
  }

  func becameWritable() {
    (lent, awaitsMemory) = (call.takesMore ? nil : lent, false)
    while let delivery = waiting.first, send(delivery) {
      _ = waiting.popFirst()
      count(delivery, times: -1)
    }
    if waitingAnswers <= Limits.readWindow { call.resumeReceiving() }
  }

  func ended() {
    hasEnded = true
    service.ended(id)
  }

  private func count(_ delivery: WatchDelivery, times: Int) {
    waitingMemory.resize(to: waitingMemory.bytes + times * delivery.ownBytes)
    waitingEvents.resize(to: waitingEvents.bytes + times * delivery.eventBytes)
    waitingAnswers += times * delivery.answerCount
  }

  /// Sends outputs while the call takes more, and returns whether that was all of them.
  private func send(_ delivery: WatchDelivery) -> Bool {
    while position < delivery.outputs.count || deferred != nil {
      if deferred?.isDone == true {
        deferred = nil
      } else if !call.takesMore {
        return false
      } else if let deferred {
        fetchSlice(of: deferred, from: delivery.deferred)
        return false
      } else if delivery.outputs[position].endsStream {
        call.fail(Self.loginEnded)
        break
      } else if isDeferred(delivery.outputs[position], in: delivery) {
        deferBatches(of: delivery)
      } else if let batch = largeBatch(delivery.outputs[position]) {
        guard lend(batch, term: delivery.term) else { return false }
        position += 1
      } else {
        copySmallOutputs(of: delivery)
      }
    }
    position = 0
    if let receipt = delivery.receipt { confirm(receipt) }
    return true
  }

  private func largeBatch(_ output: WatchOutput) -> WatchBatch? {
    guard case .events(let batch) = output, consumer == nil,
      batch.bytes > Limits.smallResponseBytes
    else { return nil }
    return batch
  }

  private func copySmallOutputs(of delivery: WatchDelivery) {
    let total = delivery.eventBytes + delivery.outputs.count * WatchResponseEncoder.headBytesMax
    var (messages, bytes) = (FramedMessages(expected: min(total, 2 * Limits.smallResponseBytes)), 0)
    for output in delivery.outputs[position...] {
      guard bytes < Limits.smallResponseBytes, largeBatch(output) == nil,
        !isDeferred(output, in: delivery), !output.endsStream
      else { break }
      messages.append { writer in
        service.encoder.write(output, term: delivery.term, to: &writer)
        bytes = writer.bytes.count
      }
    }
    position += messages.count
    guard let consumer else { return call.send(messages) }
    for message in messages where !hasEnded { consumer(message) }
  }

  /// JSON, gzip and deferred values need a copy of the events, which is a response like any other.
  private func mayCopy(bytes: Int) -> Bool {
    let memory = call.pipeline.member.settings.memory
    return memory.admitsResponse(bytes, held: call.account.used, ignoring: memory.events.used)
  }

  private func isDeferred(_ output: WatchOutput, in delivery: WatchDelivery) -> Bool {
    if delivery.deferred != nil, case .events = output { true } else { false }
  }

  /// Takes the batches that follow each other, so that small ones share a slice.
  private func deferBatches(of delivery: WatchDelivery) {
    var messages: [WatchMessage] = []
    for output in delivery.outputs[position...] {
      guard messages.count < Limits.sliceVisits, case .events(let batch) = output else { break }
      messages += service.encoder.messages(of: batch, term: delivery.term)
      position += 1
    }
    deferred = DeferredMessages(messages, for: call)
  }

  private func fetchSlice(of messages: DeferredMessages, from values: DeferredValues?) {
    guard !messages.isAtReader, !hasEnded else { return }
    awaitsMemory = messages.neededBytes.map { !mayCopy(bytes: $0) } ?? false
    guard !awaitsMemory, let events = messages.request() else { return }
    lentAt = call.pipeline.member.now
    values?.complete(events, for: id)
  }

  private func lend(_ batch: WatchBatch, term: Term) -> Bool {
    awaitsMemory = !call.rpc.takesPieces && !mayCopy(bytes: batch.bytes)
    guard !awaitsMemory else { return false }
    lentAt = call.pipeline.member.now
    for message in service.encoder.messages(of: batch, term: term) {
      call.send(message.head, rest: message.events.map(\.encoded)[...])
    }
    if call.rpc.takesPieces, !call.takesMore, let shared = call.connection?.account.sharedOutput {
      lent = (batch, SharedPermit(of: shared, bytes: batch.bytes))
    }
    call.connection?.countUnread()
    return true
  }
}

extension WatchOutput {
  fileprivate var endsStream: Bool { if case .loginEnded = self { true } else { false } }
}
