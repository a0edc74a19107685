import ApusObservability
import Testing

@testable import ApusConfiguration

@Suite struct TracingVariablesTests {
  private func read(_ environment: [String: String]) -> TracingVariables {
    TracingVariables(environment, log: .silent())
  }

  @Test func theVariableForTracesReplacesTheGeneralOneUnlessItIsEmpty() {
    let variables = read([
      "OTEL_EXPORTER_OTLP_HEADERS": "a=1", "OTEL_EXPORTER_OTLP_TRACES_HEADERS": "b=2",
      "OTEL_EXPORTER_OTLP_TIMEOUT": "1500", "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT": " ",
    ])
    #expect(variables.headers == ["b": "2"] && variables.attemptTimeout == .milliseconds(1500))
  }

  @Test(arguments: [
    "word", "=1", ":path=/", "a b=1", "TE=1", "grpc-timeout=1n", "a=1%0d%0ab: 2", "a=%00", "a=ä",
  ])
  func aHeaderThatWouldBreakTheCallIsLeftOut(entry: String) {
    #expect(read(["OTEL_EXPORTER_OTLP_HEADERS": "\(entry),good=1"]).headers == ["good": "1"])
  }

  @Test(arguments: [
    ("0", 2_147_483_647), ("9223372036854775807", 2_147_483_647), ("-1", 30_000), ("5s", 30_000),
  ])
  func aTimeoutHasARange(text: String, milliseconds: Int) {
    #expect(read(["OTEL_BSP_EXPORT_TIMEOUT": text]).batchTimeout == .milliseconds(milliseconds))
  }

  @Test func aNegativeLimitIsNone() {
    let variables = read(["OTEL_ATTRIBUTE_COUNT_LIMIT": "-1", "OTEL_BSP_MAX_QUEUE_SIZE": "0"])
    #expect(variables.attributesMax == .max && variables.queuedSpansMax == nil)
  }
}
