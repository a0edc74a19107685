// The span of one call, for swift-distributed-tracing.

import ApusHTTP

#if Tracing
  import Tracing

  /// The span of one call, including its login and its retries.
  ///
  /// It records the method and the status code. Keys, values and error texts stay out of it,
  /// because they may hold secrets or user names, and traces have more readers than the store.
  struct CallSpan: Sendable {
    /// The span's context as request metadata, with which the member's spans join the trace.
    let fields: [HTTPField]
    private let span: any Tracing.Span

    /// Starts a child of the current task's span; nil if the program has no tracer.
    ///
    /// The context is task-local, so this must run in the caller's task and not on the loop
    /// ("Handling outbound requests" in the guide "Instrument Your Library or Framework").
    init?(_ method: EtcdMethod) {
      let instrument = InstrumentationSystem.instrument
      if instrument is NoOpInstrument { return nil }
      // The name and the attributes are those of the member's span for the same call.
      let name = method.path.description.dropFirst()
      span = startSpan(String(name), ofKind: .client)
      span.updateAttributes { attributes in
        attributes["rpc.system"] = "grpc"
        attributes["rpc.service"] = name.split(separator: "/").first.map(String.init)
        attributes["rpc.method"] = name.split(separator: "/").last.map(String.init)
      }
      var fields: [HTTPField] = []
      instrument.inject(span.context, into: &fields, using: FieldInjector())
      self.fields = fields
    }

    /// Must be called exactly once (`Span.end()`).
    func end(_ error: EtcdClientError?) {
      span.attributes["rpc.grpc.status_code"] = error?.code.rawValue ?? 0
      // Cancellation is the normal end of a watch.
      if let error, error.code != .cancelled {
        span.setStatus(SpanStatus(code: .error, message: error.reason.map { "\($0)" }))
      }
      span.end()
    }
  }

  private struct FieldInjector: Injector {
    func inject(_ value: String, forKey key: String, into fields: inout [HTTPField]) {
      // HTTP/2 forbids capitals in field names (RFC 9113, section 8.2.1).
      fields.append(HTTPField(key.lowercased(), value))
    }
  }
#else
  /// Without the trait `Tracing`, no call has a span.
  struct CallSpan: Sendable {
    var fields: [HTTPField] { [] }

    init?(_ method: EtcdMethod) { return nil }

    func end(_ error: EtcdClientError?) {}
  }
#endif
