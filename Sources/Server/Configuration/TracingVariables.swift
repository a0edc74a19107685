import ApusBase
public import ApusObservability

/// The `OTEL_` variables that take effect in etcd, where OpenTelemetry's Go SDK reads them. Those for
/// the endpoint, the service name and the sampler do not, because etcd's flags always replace them
/// (embed/config_tracing.go).
public struct TracingVariables: Sendable {
  /// The values are secrets. They are in their form on the wire.
  public let headers: [String: String]
  public let resource: [String: String]
  public let usesGzip: Bool
  /// Any of these files switches TLS on, although etcd passes `WithInsecure` (`NewGRPCConfig` in
  /// otlptracegrpc).
  public let trustedCAFile: String?
  public let certificateFile: String?
  public let keyFile: String?
  public let attemptTimeout: Duration
  /// Of all attempts to export one batch.
  public let batchTimeout: Duration
  /// How long a batch that is not full waits for more spans.
  public let period: Duration
  /// Replaces the queue's limit in bytes.
  public let queuedSpansMax: Int?
  public let batchSpansMax: Int
  public let attributesMax: Int
  public let attributeLengthMax: Int

  /// Ignores what is malformed, with a warning that quotes no value.
  public init(_ environment: [String: String], log: EtcdLogger) {
    let reader = Reader(environment: environment, log: log)
    func exporter(_ name: String) -> [String] {
      ["OTEL_EXPORTER_OTLP_TRACES_\(name)", "OTEL_EXPORTER_OTLP_\(name)"]
    }
    func limit(_ name: String) -> Int {
      let names = ["OTEL_SPAN_ATTRIBUTE_\(name)_LIMIT", "OTEL_ATTRIBUTE_\(name)_LIMIT"]
      return reader.number(names, min: .min).flatMap { $0 < 0 ? nil : $0 } ?? .max
    }
    headers = reader.pairs(exporter("HEADERS"), Self.header)
    resource = reader.pairs(["OTEL_RESOURCE_ATTRIBUTES"]) { ($0, $1) }
    usesGzip =
      reader.value(exporter("COMPRESSION"), expecting: "gzip or none") {
        ["gzip": true, "none": false][$0.lowercased()]
      } ?? false
    trustedCAFile = reader.first(exporter("CERTIFICATE"))?.text
    certificateFile = reader.first(exporter("CLIENT_CERTIFICATE"))?.text
    keyFile = reader.first(exporter("CLIENT_KEY"))?.text
    attemptTimeout = reader.timeout(exporter("TIMEOUT")) ?? .seconds(10)
    batchTimeout = reader.timeout(["OTEL_BSP_EXPORT_TIMEOUT"]) ?? .seconds(30)
    period = .milliseconds(max(1, reader.number(["OTEL_BSP_SCHEDULE_DELAY"], min: 0) ?? 200))
    queuedSpansMax = reader.number(["OTEL_BSP_MAX_QUEUE_SIZE"], min: 1)
    batchSpansMax = reader.number(["OTEL_BSP_MAX_EXPORT_BATCH_SIZE"], min: 1) ?? .max
    attributesMax = limit("COUNT")
    attributeLengthMax = limit("VALUE_LENGTH")
  }

  /// Nil unless it is valid `Custom-Metadata` (doc/PROTOCOL-HTTP2.md in grpc/grpc), and no field
  /// that gRPC or HTTP/2 reserves.
  private static func header(_ name: String, _ value: String) -> (String, String)? {
    let name = name.lowercased()
    let reserved = [
      "content-type", "te", "user-agent", "host", "connection", "keep-alive", "proxy-connection",
      "transfer-encoding", "upgrade",
    ]
    guard name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "_-.".contains($0)) }),
      !name.hasPrefix("grpc-"), !reserved.contains(name),
      value.utf8.allSatisfy({ $0 >= 0x20 && $0 < 0x7f })
    else { return nil }
    guard name.hasSuffix("-bin") else { return (name, value) }
    var encoded = Bytes()
    Bytes(value.utf8).withUnsafeBytes { encoded.append(base64: $0) }
    return (name, String(decoding: encoded, as: UTF8.self))
  }
}

/// Reads the first of several variables that is not empty.
private struct Reader {
  let environment: [String: String]
  let log: EtcdLogger

  func first(_ names: [String]) -> (name: String, text: String)? {
    names.lazy.map { ($0, trimmed(environment[$0] ?? "")) }.first { !$0.1.isEmpty }
  }

  func value<Value>(_ names: [String], expecting form: String, _ parse: (String) -> Value?)
    -> Value?
  {
    guard let (name, text) = first(names) else { return nil }
    if let value = parse(text) { return value }
    log.warn("ignored an environment variable; set it to \(form)", ("variable-name", name))
    return nil
  }

  /// Larger numbers than 2^31 - 1 count as that.
  func number(_ names: [String], min: Int) -> Int? {
    value(names, expecting: "a whole number" + (min < 0 ? "" : " of at least \(min)")) {
      Int($0).flatMap { $0 < min ? nil : Int(Int32(clamping: $0)) }
    }
  }

  /// In milliseconds. 0 means no limit, for which the largest number stands.
  func timeout(_ names: [String]) -> Duration? {
    number(names, min: 0).map { .milliseconds($0 == 0 ? Int(Int32.max) : $0) }
  }

  /// Reads `NAME=VALUE,NAME=VALUE` with percent-encoded values. Of equal names, the last counts.
  func pairs(_ names: [String], _ check: (String, String) -> (String, String)?) -> [String: String]
  {
    guard let (variable, text) = first(names) else { return [:] }
    var pairs: [String: String] = [:]
    for (index, entry) in text.split(separator: ",").enumerated() {
      let parts = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        .map(trimmed)
      if parts.count == 2, !parts[0].isEmpty,
        let (name, value) = check(parts[0], PercentCoding.decode(parts[1].utf8))
      {
        pairs[name] = value
      } else {
        log.warn(
          "ignored an entry of an environment variable; write NAME=VALUE with a valid name and value",
          ("variable-name", variable), ("entry", index + 1))
      }
    }
    return pairs
  }

  private func trimmed(_ text: some StringProtocol) -> String {
    var rest = text.drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest = rest.dropLast() }
    return String(rest)
  }
}
