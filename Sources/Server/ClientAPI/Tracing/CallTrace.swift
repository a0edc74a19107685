import ApusBase

/// Makes the spans of one sampled call: the server span, etcd's span of the operation below it, and
/// one for each step below that.
final class CallTrace {
  /// Of the server span.
  let context: TraceContext
  private let parent: TraceContext
  private let tracer: Tracer
  private var operation: TracedOperation?

  init(below parent: TraceContext, _ tracer: Tracer) {
    self.parent = parent
    self.tracer = tracer
    context = TraceContext(trace: parent.trace, span: tracer.nextID(), state: parent.state)
  }

  func received(_ message: UnsafeRawBufferPointer, by call: Call) {
    operation = try? TracedOperation(call.method, Bytes(message))
    // A stream may last for months, so it collects nothing.
    guard call.method.isBidirectional, let operation = operation.take() else { return }
    tracer.queue.append([span(of: operation, start: WallClock.now, took: .zero)])
  }

  func ended(_ call: Call, at now: Instant, code: Int, failure: String?) {
    let (took, name) = (now - call.startedAt, call.method.name)
    var start = WallClock.now - took
    var server = TraceSpan(
      name: "\(name.service)/\(name.method)", id: context.span, parent: parent, start: start,
      took: took, isServer: true, failure: Self.isServerFault(code) ? failure ?? "" : nil)
    server.attributes = [
      ("rpc.system", .text("grpc")), ("rpc.service", .text(name.service)),
      ("rpc.method", .text(name.method)), ("rpc.grpc.status_code", .number(Int64(code))),
      ("apus.client", .text(call.clientName)),
    ]
    let inner = operation.map { span(of: $0, start: start, took: took) }
    var spans = [server, inner].compactMap(\.self)
    let above = TraceContext(
      trace: context.trace, span: inner?.id ?? server.id, state: context.state)
    for step in call.times.steps where call.method.hasSteps {
      let took = call.times[step]
      spans.append(
        TraceSpan(name: step.name, id: tracer.nextID(), parent: above, start: start, took: took))
      start += took
    }
    tracer.queue.append(spans)
  }

  /// Only these codes make a server span an error (OpenTelemetry's semantic conventions for gRPC,
  /// and `serverStatus` in otelgrpc). The others are the client's doing, such as a cancelled watch.
  private static func isServerFault(_ code: Int) -> Bool {
    switch StatusCode(rawValue: code) {
    case .unknown, .deadlineExceeded, .unimplemented, .internal, .unavailable, .dataLoss: true
    default: false
    }
  }

  private func span(of operation: TracedOperation, start: Duration, took: Duration) -> TraceSpan {
    TraceSpan(
      name: operation.name, id: tracer.nextID(), parent: context, start: start, took: took,
      attributes: operation.attributes)
  }
}
