import EtcdClient
import InMemoryTracing
import Testing
import Tracing

/// Writes the context of an in-memory span in the form of W3C Trace Context, which members read.
private struct TraceParent: Instrument {
  func inject<Inject: Injector>(
    _ context: InstrumentationContext, into carrier: inout Inject.Carrier, using injector: Inject
  ) {
    guard let span = context.inMemorySpanContext else { return }
    injector.inject("00-\(span.traceID)-\(span.spanID)-01", forKey: "TraceParent", into: &carrier)
  }

  func extract<Extract: Extractor>(
    _ carrier: Extract.Carrier, into context: inout InstrumentationContext, using: Extract
  ) {}
}

@Suite(.timeLimit(.minutes(1))) struct TracingTests {
  private static func randomID() -> String {
    String(UInt64.random(in: 1 << 63 ... .max), radix: 16)
  }

  private let tracer = InMemoryTracer(
    idGenerator: .init(nextTraceID: { randomID() + randomID() }, nextSpanID: randomID))

  /// The Python test looks for the members' spans below those that this prints.
  @Test func eachCallHasASpanWithoutSecrets() async throws {
    var configuration = EtcdClient.Configuration()
    configuration.credentials = .password(user: "secret-user", password: "secret-password")
    let client = try connect(#function, configuration)
    InstrumentationSystem.bootstrap(MultiplexInstrument([tracer, TraceParent()]))
    let request = try await withSpan("request") { request in
      let revision = try await client.put("secret-key", "secret-value").revision
      try await client.auth.addUser("secret-user", password: "secret-password")
      await #expect(throws: EtcdClientError.self) { try await client.revoke(.init(id: 1)) }
      for try await _ in try client.maintenance.snapshot() {}
      var changes = client.watch("secret-key", from: revision).makeAsyncIterator()
      _ = try await changes.next()
      client.close()
      await #expect(throws: EtcdClientError.self) { try await changes.next() }
      #expect(throws: EtcdClientError.self) { try client.maintenance.snapshot() }
      return request.context.inMemorySpanContext
    }

    let spans = tracer.finishedSpans.filter { $0.parentSpanID == request?.spanID }
    let expected = [
      ("KV", "Put", 0), ("Auth", "UserAdd", 0), ("Lease", "LeaseRevoke", 5),
      ("Maintenance", "Snapshot", 0), ("Watch", "Watch", 1), ("Maintenance", "Snapshot", 1),
    ]
    #expect(spans.map(\.operationName) == expected.map { "etcdserverpb.\($0.0)/\($0.1)" })
    for (span, (service, method, code)) in zip(spans, expected) {
      var attributes: SpanAttributes = [:]
      attributes["rpc.system"] = "grpc"
      attributes["rpc.service"] = "etcdserverpb.\(service)"
      attributes["rpc.method"] = method
      attributes["rpc.grpc.status_code"] = code
      #expect(span.kind == .client && span.attributes == attributes)
      #expect(span.status == (code == 5 ? SpanStatus(code: .error, message: "leaseNotFound") : nil))
      #expect(span.events.isEmpty && span.errors.isEmpty)
    }
    for span in spans.dropLast() { print("span", span.traceID, span.spanID, span.operationName) }
  }
}
