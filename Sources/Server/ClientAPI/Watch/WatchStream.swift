import ApusBase
import ApusHTTP
import ApusScheduling
import StoreActor

/// A cursor over the outputs of one stream. Their events stay shared with other streams, and become
/// messages only when the client has taken the earlier ones.
final class WatchStream: CallObserver {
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
  /// The next output, while its previous values are being fetched.
  private var deferred: DeferredBatch?
  private var hasEnded = false
  private(set) var awaitsMemory = false
  private(set) var lentAt = Instant.zero
  var unnoticed = UnnoticedEnds()

  init(id: UInt64, _ call: Call, _ service: WatchService, _ consumer: ((Bytes) -> Void)?) {
    (self.id, self.call, self.service, self.consumer) = (id, call, service, consumer)
    waitingMemory = Permit(of: call.pipeline.member.settings.memory.events)
    waitingEvents = Permit(of: call.connection?.account.waitingEvents)
  }

  func clientFinished() { unnoticed.clientFinished() }

  func add(_ delivery: WatchDelivery) {
    if let slice = delivery.slice {
      deferred?.received(slice)
      return becameWritable()
    }
    if waiting.count == 0, send(delivery) { return }
    waiting.append(delivery)
    count(delivery, times: 1)
    // The store answers requests even if the window is full, so they have to stop too.
    if waitingAnswers > Limits.readWindow { call.pauseReceiving() }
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
    while position < delivery.outputs.count {
      guard call.takesMore else { return false }
      if let batch = largeBatch(delivery.outputs[position]) {
        let term = delivery.term
        guard batch.isDeferred ? fetch(batch, term: term) : lend(batch, term: term) else {
          return false
        }
        position += 1
      } else {
        copySmallOutputs(of: delivery)
      }
    }
    position = 0
    if let receipt = delivery.receipt { service.tell(.sent(id, receipt: receipt)) }
    return true
  }

  private func largeBatch(_ output: WatchOutput) -> WatchBatch? {
    guard case .events(let batch) = output, consumer == nil,
      batch.bytes > Limits.smallResponseBytes || batch.isDeferred
    else { return nil }
    return batch
  }

  private func copySmallOutputs(of delivery: WatchDelivery) {
    let total = delivery.eventBytes + delivery.outputs.count * WatchResponseEncoder.headBytesMax
    var (messages, bytes) = (FramedMessages(expected: min(total, 2 * Limits.smallResponseBytes)), 0)
    for output in delivery.outputs[position...] {
      guard bytes < Limits.smallResponseBytes, largeBatch(output) == nil else { break }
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

  /// Asks the store for the batch's next slice, and returns whether it has been sent instead.
  private func fetch(_ batch: WatchBatch, term: Term) -> Bool {
    let rest = deferred ?? DeferredBatch(service.encoder.messages(of: batch, term: term), for: call)
    deferred = rest.isDone ? nil : rest
    guard !rest.isDone, !rest.isAtStore, !hasEnded else { return rest.isDone }
    awaitsMemory = rest.neededBytes.map { !mayCopy(bytes: $0) } ?? false
    if !awaitsMemory, let events = rest.request() {
      lentAt = call.pipeline.member.now
      service.tell(.complete(id, events))
    }
    return false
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
