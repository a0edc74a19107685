import ApusActors
import ApusBase
import ApusClientAPI
import ApusConfiguration
import ApusHTTP
import ApusObservability
import EtcdClient
import Synchronization

/// Sends the ``SpanQueue`` to an OpenTelemetry collector, one batch at a time. It runs on no thread
/// that serves calls, and drops a batch that the collector does not take in time.
final class SpanExporter: Sendable {
  private static let pollPeriod: Duration = .milliseconds(200)
  private static let finishTime: Duration = .seconds(1)
  private static let warningPeriod: Duration = .seconds(60)

  let queue: SpanQueue
  private let variables: TracingVariables
  private let client: EtcdClient
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let isFinishing = Atomic(false)
  private let hasFinished = Atomic(false)
  private let nextWarning = Mutex(Instant.zero)

  /// Nil if the address or a certificate is unusable. That does not keep etcd from starting either.
  init?(_ configuration: TracingConfiguration, metrics: MemberMetrics, log: EtcdLogger) {
    variables = TracingVariables(ProcessEnvironment.variables, log: log)
    var settings = EtcdClient.Configuration()
    settings.receiveMessageBytesMax = 64 << 10
    settings.metadata = variables.headers.map { HTTPField($0.key, $0.value) }
    settings.usesGzip = variables.usesGzip
    if (variables.trustedCAFile ?? variables.certificateFile ?? variables.keyFile) != nil {
      settings.tls = EtcdClient.TLS(
        trustedRoots: variables.trustedCAFile, certificate: variables.certificateFile,
        privateKey: variables.keyFile)
    }
    do {
      client = try EtcdClient(endpoints: [configuration.address], configuration: settings)
    } catch {
      let files = settings.tls == nil ? "" : ", or the TLS files in OTEL_EXPORTER_OTLP_*"
      log.warn(
        "tracing is off; correct --distributed-tracing-address\(files)", ("error", error.message))
      return nil
    }
    queue = SpanQueue(configuration, variables, dropped: metrics.droppedSpans)
    self.metrics = metrics
    self.log = log
    // The thread pool blocks the caller for as long as it cannot create a thread.
    do { try detachThread(name: "apus-tracing") { Task { await self.run() } } } catch {
      log.warn("tracing is off", ("error", error.description))
      return nil
    }
  }

  /// Gives the last spans a moment to leave.
  func finish() {
    isFinishing.store(true, ordering: .releasing)
    let deadline = Instant.now + Self.finishTime
    while !hasFinished.load(ordering: .acquiring), Instant.now < deadline {
      blockThread(for: .milliseconds(10))
    }
  }

  private func run() async {
    while !isFinishing.load(ordering: .acquiring) {
      let due = Instant.now + variables.period
      while !queue.hasFullBatch, !isFinishing.load(ordering: .acquiring), Instant.now < due {
        try? await Task.sleep(for: min(variables.period, Self.pollPeriod))
      }
      if let batch = queue.take() { await export(batch.request, count: batch.spanCount) }
    }
    while let batch = queue.take() { await export(batch.request, count: batch.spanCount) }
    hasFinished.store(true, ordering: .releasing)
  }

  private func export(_ request: Bytes, count: Int) async {
    let deadline = Instant.now + variables.batchTimeout
    var backoff = ExportBackoff()
    while true {
      do {
        let response = try await client.rawCall(
          .exportSpans, request, endpoint: nil,
          timeout: min(variables.attemptTimeout, deadline - .now))
        let rejected = min(count, max(0, (try? Self.rejectedSpans(in: response)) ?? 0))
        metrics.exportedSpans.increment(by: UInt64(count - rejected))
        if rejected > 0 { drop(rejected, because: "the collector rejected them") }
        return
      } catch {
        guard let delay = backoff.delay(after: error) else {
          return drop(count, because: reason(error))
        }
        let isLast = Instant.now + delay >= deadline
        if isLast { drop(count, because: reason(error)) }
        // The next batch waits too, because the collector may have asked for this delay.
        try? await Task.sleep(for: delay)
        if isLast { return }
      }
    }
  }

  /// A collector may quote a header that it refuses, or a part of it, so its text stays unlogged.
  private func reason(_ error: EtcdClientError) -> String {
    let code = StatusCode(rawValue: error.code.rawValue) ?? .unknown
    return error.connectionError ?? (variables.headers.isEmpty ? error.message : code.name)
  }

  private func drop(_ count: Int, because reason: String) {
    metrics.droppedSpans.increment(by: UInt64(count))
    guard nextWarning.withLock({ $0 <= .now }) else { return }
    nextWarning.withLock { $0 = .now + Self.warningPeriod }
    log.warn(
      "dropped spans; check the collector at --distributed-tracing-address", ("error", reason))
  }

  /// Reads `ExportTraceServiceResponse.partial_success.rejected_spans`.
  private static func rejectedSpans(in response: Bytes) throws -> Int {
    try response.withUnsafeBytes { response in
      var reader = ProtobufReader(response)
      guard let field = try reader.next(), field.number == 1 else { return 0 }
      return Int(clamping: try ProtobufReader.int64(1, in: field.buffer()))
    }
  }
}
