import ApusBase
import ApusObservability
import Testing

@testable import ApusClientAPI
@testable import ApusConfiguration

private let (trace, span) = ("0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331")

@Suite struct TracerTests {
  private let dropped = MemberMetrics(rpcs: []).droppedSpans

  private func tracer(rate: Int64, _ environment: [String: String] = [:]) -> Tracer {
    let flags = TracingConfiguration(address: "", serviceName: "etcd", instanceID: "", rate: rate)
    let variables = TracingVariables(environment, log: .silent())
    return Tracer(SpanQueue(flags, variables, dropped: dropped), seed: 1)
  }

  @Test(arguments: [
    "", "---", "00-\(trace)-\(span)", "ff-\(trace)-\(span)-01", "00-\(trace)-\(span)-01-more",
    "00-\(trace)-\(span)-+1", "00-\(trace.uppercased())-\(span)-01", "00-\(trace)0-\(span)-01",
    "00-\(trace)-0000000000000000-01", "00-\(String(repeating: "0", count: 32))-\(span)-01",
  ])
  func aMalformedParentIsIgnored(text: String) { #expect(TraceContext(traceparent: text) == nil) }

  @Test func theCallersDecisionOverridesTheRate() {
    for text in ["00-\(trace)-\(span)-01", "01-\(trace)-\(span)-03-more"] {
      #expect(tracer(rate: 0).sample(traceparent: text)?.context.traceText == trace)
    }
    #expect(tracer(rate: 1_000_000).sample(traceparent: "00-\(trace)-\(span)-02") == nil)
  }

  @Test(arguments: [(Int64(0), 0...0), (100_000, 70...130), (1_000_000, 1000...1000)])
  func theRateCountsPerMillion(rate: Int64, expected: ClosedRange<Int>) {
    let tracer = tracer(rate: rate)
    let count = (0..<1000).count { _ in tracer.sample(traceparent: nil) != nil }
    #expect(expected.contains(count))
  }

  @Test func variablesLimitTheQueueAndItsBatches() {
    let limits = ["OTEL_BSP_MAX_QUEUE_SIZE": "7", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "5"]
    let queue = tracer(rate: 0, limits).queue
    let span = TraceSpan(
      name: "", id: 1, parent: TraceContext(trace: 1, span: 0), start: .zero, took: .zero)
    for round: UInt64 in 1...2 {
      for _ in 0..<4 { queue.append([span, span]) }
      #expect((0..<3).map { _ in queue.take()?.spanCount } == [4, 2, nil])
      #expect(dropped.value == 2 * round)
    }
  }

  @Test func aFullQueueDropsAndCounts() {
    let queue = tracer(rate: 0).queue
    let large = TraceSpan(
      name: String(repeating: "x", count: 10_000), id: 1, parent: TraceContext(trace: 1, span: 0),
      start: .zero, took: .zero)
    for _ in 0..<300 { queue.append([large, large]) }
    var (bytes, count) = (0, 0)
    while let batch = queue.take() {
      bytes += batch.request.count
      count += batch.spanCount
    }
    #expect(bytes > 3 << 20 && bytes <= 4 << 20)
    #expect(Int(dropped.value) == 600 - count)
  }
}
