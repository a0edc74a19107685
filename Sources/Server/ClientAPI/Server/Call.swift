import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// Receives the events of a long-running call, such as a stream or a wait for a lock.
protocol CallObserver: AnyObject {
  /// The client has sent its last message.
  func clientFinished()
  /// The client has taken most of what was sent.
  func becameWritable()
  /// The call is over, in whichever way.
  func ended()
}

extension CallObserver {
  func clientFinished() {}
  func becameWritable() {}
  func ended() {}
}

/// One call of a client, from its header fields to its status.
///
/// Services answer with ``reply(_:rest:)`` or ``fail(_:)``, whenever they can: both do nothing if the client has gone.
final class Call {
  /// etcd's `maxSendBytes` (v3rpc/grpc.go), and the most that protobuf libraries read.
  static let answerBytesMax = Int(Int32.max)

  let rpc: ServerCall
  let method: APIMethod
  /// nil for calls that come over no connection: in tests, and in the simulator.
  let connection: ClientConnection?
  let startedAt: Instant
  let pipeline: RequestPipeline
  let counters: GRPCMetrics.Method

  var observer: (any CallObserver)?
  /// The read that is given up when the call ends.
  var pendingID: UInt64?
  /// Whether that read waits for the client after each slice.
  var isPaced = false

  /// The request of a call that takes one has arrived.
  var hasRequest = false
  var hasClientFinished = false
  var requestBytes = 0
  var sentBytes = 0
  /// What the call counts for in the load report.
  var subject: (key: ShortKey, kind: LoadSample.Kind)?
  /// Its ``AnswerWeight``.
  var answerWeight = 0
  var showsToken = false
  /// Whether a JSON gateway or the gRPC proxy has relayed the call.
  var isRelayed = false
  private var isTimeNoted = false
  /// Its request waits until this member has caught up; what arrives behind it waits as well.
  var isParked = false
  var hasCaughtUp = false
  var behindParked: [Bytes] = []
  /// When it left its connection's queue of reads, if it had to wait there.
  var dequeuedAt: Instant?
  /// Its latest write, until that is settled.
  var write: Write?
  // Exclusivity checks are off, because every request uses this. It is changed in one step.
  @exclusivity(unchecked) var upload: UploadPolicy.Grant?
  /// Nil if no log concerns the call, and once it has been logged.
  @exclusivity(unchecked) var audit: CallAudit?
  @exclusivity(unchecked) var request: RememberedRequest?
  @exclusivity(unchecked) var times: CallTimes
  /// The number of its write's batch in the ``RaftTimeline``, until that time is accounted for.
  @exclusivity(unchecked) var proposal: Int?
  /// Nil unless the call is sampled.
  @exclusivity(unchecked) var trace: CallTrace?

  init(
    _ rpc: ServerCall, _ method: APIMethod, on connection: ClientConnection?,
    _ pipeline: RequestPipeline
  ) {
    self.rpc = rpc
    self.method = method
    self.connection = connection
    connectionNumber = connection?.clientNumber ?? 0
    self.pipeline = pipeline
    startedAt = pipeline.member.now
    times = CallTimes(start: startedAt)
    counters = pipeline.member.metrics.grpc.methods[method.rawValue]
  }

  // MARK: - The client's side

  /// See ``ClientIdentity/connection(_:)``; 0 = none.
  var connectionNumber: UInt64

  /// Unlike ``connectionNumber``, this differs between connections that share a certificate.
  var connectionID: UInt64 { connection?.id ?? connectionNumber }

  /// The responses that its connection holds. A call without one counts as a connection of its own.
  var account: Budget {
    connection?.account.responses ?? Budget(within: pipeline.member.settings.memory.responses)
  }

  /// The client's name for logs and metrics. Anonymous clients on one host share the same name.
  func clientName(_ caller: AuthCaller) -> String {
    if pipeline.member.storeStatus.auth.isEnabled, !caller.isAnonymous {
      return "user:\(caller.name)"
    }
    return connection?.clientName ?? "address:"
  }

  var clientName: String { clientName((try? pipeline.callers.caller(of: self)) ?? .anonymous) }

  func isTooLate(for serviceTime: ServiceTime, now: Instant) -> Bool {
    deadline.map { serviceTime.isTooLate(arrivedAt: startedAt, deadline: $0, now: now) } ?? false
  }

  /// Whether earlier calls wait for the client to read responses. Only the client limits that time.
  var hasQueuedReadsAhead: Bool { connection?.account.queuedReads ?? 0 > 0 }
  var deadline: Instant? { rpc.deadline }
  var isCancelled: Bool { rpc.isCancelled }
  var isOver: Bool { rpc.isFinished }
  /// Bytes that wait for the client.
  var queuedBytes: Int { rpc.queuedBytes }
  /// Whether a stream may go on sending.
  var takesMore: Bool { rpc.queuedBytes <= pipeline.session.writableLowBytes }
  /// The client wants its stream ended while there is no leader.
  var needsLeader: Bool { rpc.metadata("hasleader") == "true" }

  func metadata(_ name: String) -> String? { rpc.metadata(name) }
  func pauseReceiving() { rpc.pauseReceiving() }
  func resumeReceiving() { rpc.resumeReceiving() }

  /// Leaves the read window and the memory for uploads to others. The wait is intended, so it enters
  /// neither the estimates of flow control nor the latency metrics.
  func throttle() {
    (upload, dequeuedAt, isTimeNoted) = (nil, nil, true)
    if !isOver { rpc.weigh(0) }
  }

  func widenWindow() {
    begin(.receive)
    rpc.widenWindow()
    connection?.touch()
  }

  // MARK: - Answers

  /// Answers a call that takes one message.
  ///
  /// - Parameter rest: further pieces of a long message.
  func reply(_ message: Bytes, rest: ArraySlice<Bytes> = []) {
    guard !isOver else { return }
    let bytes = rest.reduce(message.count) { $0 + $1.count }
    guard admitsAnswer(bytes: bytes) else { return }
    countSent(bytes: bytes)
    if !rest.isEmpty { connection?.longAnswerBytes += bytes }
    audit?.responded(message, rest: rest, to: self)
    rpc.reply(message: message, rest: rest)
    if bytes > Limits.smallResponseBytes { connection?.countUnread() }
    end(code: 0)
  }

  /// Sends part of a streamed response. The time that the client takes to read it does not count
  /// towards the call's latency.
  func reply(_ answer: AnswerPieces) {
    guard !isOver else { return }
    if let bytes = answer.announces {
      guard admitsAnswer(bytes: bytes) else { return }
      countSent(bytes: bytes)
      audit?.responded([], rest: answer.pieces[...], to: self)
      noteTime(code: 0)
      isTimeNoted = true
    }
    connection?.longAnswerBytes += answer.pieces.reduce(0) { $0 + $1.count }
    if method == .rangeStream {
      for message in answer.pieces { send(message) }
    } else {
      rpc.send(pieces: answer.pieces, announcing: answer.announces)
    }
    connection?.countUnread()
    if answer.isLast { finish(.ok) } else { connection?.touch() }
  }

  /// Fails the call if one message cannot have this size.
  @inline(__always)
  func admitsAnswer(bytes: Int) -> Bool {
    if bytes > Self.answerBytesMax { refuseAnswer(bytes: bytes) }
    return bytes <= Self.answerBytesMax
  }

  private func refuseAnswer(bytes: Int) {
    var status = GRPCStatus(
      .resourceExhausted,
      "grpc: trying to send message larger than max (\(bytes) vs. \(Self.answerBytesMax))")
    status.hint =
      method == .watch
      ? "create the watch with the option fragment" : "paginate the range request with a limit"
    finish(status)
  }

  func reply(_ message: some SwiftProtobuf.Message) {
    do { reply(try message.serializedBytes()) } catch { fail(EtcdError(.internal, "\(error)")) }
  }

  /// Sends one message of a stream.
  func send(_ message: Bytes, rest: ArraySlice<Bytes> = []) {
    let bytes = rest.reduce(message.count) { $0 + $1.count }
    guard admitsAnswer(bytes: bytes) else { return }
    countSent(bytes: bytes)
    rpc.send(message: message, rest: rest)
    connection?.touch()
  }

  /// Sends a part of a stream's message. The first one announces the length of the whole.
  func send(pieces: [Bytes], announcing bytes: Int?) {
    if let bytes { countSent(bytes: bytes) }
    rpc.send(pieces: pieces, announcing: bytes)
    connection?.touch()
  }

  /// Sends messages in gRPC's framing.
  func send(_ messages: FramedMessages) {
    countSent(bytes: messages.messageBytes, messages: messages.count)
    rpc.send(messages)
    connection?.touch()
  }

  func send(_ message: some SwiftProtobuf.Message) {
    do { send(try message.serializedBytes()) } catch { fail(EtcdError(.internal, "\(error)")) }
  }

  func fail(_ error: EtcdError) { finish(GRPCStatus(error)) }

  func finish(_ status: GRPCStatus) {
    guard !isOver else { return }
    rpc.finish(status)
    end(code: status.code.rawValue, failure: status.message)
  }

  func refuseWrite(_ refusal: Refusal) {
    pipeline.member.metrics.clients.countRefusedWrite(of: clientName)
    finish(refusal.status)
  }

  /// Ends a call that may safely be repeated, and tells its client so.
  func handBack() {
    guard !isOver, rpc.handBack() else { return fail(.stopped) }
    end(code: StatusCode.unavailable.rawValue)
  }

  /// Runs a step of the call, and fails the call if it throws.
  func attempt(_ step: () throws -> Void) {
    do {
      try step()
    } catch is TokenPending {
      fail(.invalidAuthToken)
    } catch {
      fail(EtcdError(catching: error))
    }
  }

  // MARK: - The end

  /// The client has gone.
  func cancelled() {
    countEnd(code: StatusCode.cancelled.rawValue)
    if audit != nil { endAudit(code: StatusCode.cancelled.rawValue, failure: nil) }
    release()
    reportTimes(code: StatusCode.cancelled.rawValue, failure: "context canceled")
  }

  private func end(code: Int, failure: String? = nil) {
    countEnd(code: code)
    if audit != nil { endAudit(code: code, failure: failure) }
    release()
    connection?.touch()
    if !isTimeNoted { noteTime(code: code) }
    reportTimes(code: code, failure: failure)
  }

  @inline(never)
  private func endAudit(code: Int, failure: String?) {
    let ending = audit.take()
    ending?.ended(self, code: code, failure: failure)
  }

  private func release() {
    rpc.userData = nil
    if let write { pipeline.writes.queue.callEnded(write) }
    if let pendingID { pipeline.pending.giveUp(pendingID) }
    upload = nil
    if let dequeuedAt {
      connection?.account.serviceTime.finished(begunAt: dequeuedAt, now: pipeline.member.now)
    }
    guard let observer else { return }
    self.observer = nil
    observer.ended()
  }
}
