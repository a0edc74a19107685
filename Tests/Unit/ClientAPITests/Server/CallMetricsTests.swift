import ApusObservability
import Testing

@testable import ApusClientAPI

@Suite struct CallMetricsTests {
  @Test func everyRPCHasAllItsSeries() throws {
    let metrics = MemberMetrics(rpcs: GRPCMetrics.api, extensive: true)
    #expect(metrics.grpc.methods.count == 56)
    #expect(GRPCMetrics.codes.count == 17)
    let put = try #require(metrics.grpc.method(path: "/etcdserverpb.KV/Put"))
    put.started.increment()
    put.handled(code: 0)
    put.handled(code: 99)
    put.handlingTime?.observe(0.2)
    let lines = String(decoding: metrics.render(), as: UTF8.self).split(separator: "\n")
    #expect(lines.filter { $0.hasPrefix("grpc_server_started_total{") }.count == 56)
    #expect(lines.filter { $0.hasPrefix("grpc_server_handled_total{") }.count == 56 * 17)
    let labels = #"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#
    for line in [
      "grpc_server_started_total{\(labels)} 1",
      "grpc_server_handled_total{grpc_code=\"OK\",\(labels)} 1",
      "grpc_server_handled_total{grpc_code=\"Unknown\",\(labels)} 1",
      "grpc_server_handling_seconds_bucket{\(labels),le=\"0.25\"} 1",
    ] { #expect(lines.contains(Substring(line)), "\(line)") }
    #expect(
      lines.contains {
        $0.hasPrefix("grpc_server_msg_sent_total{grpc_method=\"Watch\"")
          && $0.contains("bidi_stream")
      })
  }

  @Test(arguments: APIMethod.allCases) func aMethodCountsUnderItsOwnName(method: APIMethod) {
    let metrics = MemberMetrics(rpcs: GRPCMetrics.api).grpc
    #expect(metrics.methods[method.rawValue] === metrics.method(path: method.path))
  }
}
