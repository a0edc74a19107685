import ApusBase
import ApusConfiguration

/// A span's place in a trace.
struct TraceContext: Equatable {
  var trace: UInt128
  /// 0 stands above the first span of a trace.
  var span: UInt64
  var isSampled = true
  /// The caller's `tracestate`, which all its spans pass on.
  var state = ""

  var traceText: String { NumberText.padded(trace, 32, radix: 16) }
}

extension TraceContext {
  /// Reads `VERSION-TRACE-SPAN-FLAGS` of W3C Trace Context. Later versions may append fields.
  init?(traceparent: String) {
    let parts = traceparent.split(separator: "-", maxSplits: 4, omittingEmptySubsequences: false)
    guard parts.prefix(4).map(\.utf8.count) == [2, 32, 16, 2],
      parts.prefix(4).joined().allSatisfy({ $0.isHexDigit && !$0.isUppercase }),
      parts[0] != "ff", parts[0] != "00" || parts.count == 4,
      let trace = UInt128(parts[1], radix: 16), trace != 0,
      let span = UInt64(parts[2], radix: 16), span != 0,
      let flags = UInt8(parts[3], radix: 16)
    else { return nil }
    self.init(trace: trace, span: span, isSampled: flags & 1 == 1)
  }
}

/// Decides which calls of one client server are traced.
final class Tracer {
  let queue: SpanQueue
  private var random: SeededGenerator

  init(_ queue: SpanQueue, seed: UInt64 = .random(in: 0 ... .max)) {
    self.queue = queue
    random = SeededGenerator(seed: seed)
  }

  /// As in etcd, a caller's decision stands, and the rate concerns only the other calls
  /// (`ParentBased` in embed/config_tracing.go).
  func sample(traceparent: String?, tracestate: String? = nil) -> CallTrace? {
    if var parent = traceparent.flatMap(TraceContext.init(traceparent:)) {
      // W3C Trace Context asks that 512 characters be passed on. A cut one would be malformed.
      if let tracestate, tracestate.utf8.count <= 512 { parent.state = tracestate }
      return parent.isSampled ? CallTrace(below: parent, self) : nil
    }
    let draw = Int64.random(in: 0..<TracingConfiguration.rateMax, using: &random)
    guard draw < queue.configuration.rate else { return nil }
    let trace = UInt128(nextID()) << 64 | UInt128(nextID())
    return CallTrace(below: TraceContext(trace: trace, span: 0), self)
  }

  func nextID() -> UInt64 { max(1, random.next()) }
}
