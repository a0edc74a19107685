/// The flags of distributed tracing.
public struct TracingConfiguration: Sendable {
  public static let rateMax: Int64 = 1_000_000

  static let flags: [FlagSpec] = [
    FlagSpec("enable-distributed-tracing", .bool, "Export OpenTelemetry spans."),
    FlagSpec(
      "distributed-tracing-address", .text, default: "localhost:4317",
      "Address of the span collector, which takes OTLP over gRPC."),
    FlagSpec("distributed-tracing-service-name", .text, default: "etcd", "Service name in spans."),
    FlagSpec("distributed-tracing-instance-id", .text, "Instance ID in spans."),
    FlagSpec(
      "distributed-tracing-sampling-rate", .signed, default: "0",
      "Calls traced per million, of those that belong to no trace of their caller."),
  ]

  public let address: String
  public let serviceName: String
  public let instanceID: String
  public let rate: Int64
}

extension TracingConfiguration {
  /// Nil without `--enable-distributed-tracing`.
  init?(_ values: FlagValues) {
    guard values.bool("enable-distributed-tracing") else { return nil }
    // etcd passes the address to gRPC, which also takes the name of a resolver before it.
    let target = values.text("distributed-tracing-address")
    let resolver = ["dns:///", "passthrough:///", "dns:"].first { name in
      target.hasPrefix(name) && target.dropFirst(name.count).contains(":")
    }
    address = String(target.dropFirst(resolver?.count ?? 0))
    serviceName = values.text("distributed-tracing-service-name")
    instanceID = values.text("distributed-tracing-instance-id")
    rate = values.signed("distributed-tracing-sampling-rate")
  }
}
