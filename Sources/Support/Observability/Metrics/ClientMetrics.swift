/// The load and the refusals of each client. etcd has no such series.
public struct ClientMetrics: MetricGroup {
  /// Clients that have a series of their own; the others share one.
  static let namedMax = 1000

  private let heldWrites = registry.counters(
    "apus_client_held_writes_total",
    "Writes queued by admission control (backpressure) because the in-flight limit was reached.",
    labels: ["client"])
  private let refusedWrites = registry.counters(
    "apus_client_refused_writes_total",
    "Writes rejected because the client's queue was full or too slow for their deadline.",
    labels: ["client"])
  private let heldReads = registry.counters(
    "apus_client_held_reads_total",
    "Reads queued by flow control until the client had received earlier responses.",
    labels: ["client"])
  private let refusedReads = registry.counters(
    "apus_client_refused_reads_total",
    "Reads rejected because the connection's queue was full or too slow for their deadline.",
    labels: ["client"])
  private let longReadBytes = registry.counters(
    "apus_client_long_read_bytes_total",
    "Bytes of read responses larger than 256 KiB, which are built incrementally.",
    labels: ["client"])
  public let stalledConnections = registry.counter(
    "apus_stalled_client_disconnects_total",
    "Clients disconnected because they did not read their responses while memory was short.")
  public let refusedLegacyCalls = registry.counters(
    "apus_auth_refused_legacy_calls_total", "Rejected calls that --auth-legacy-calls would allow.",
    labels: ["call"])
  public let lastRefusedLegacyCall = registry.gauges(
    "apus_auth_last_refused_legacy_call_timestamp_seconds",
    "When apus_auth_refused_legacy_calls_total last rose, as a Unix time.", labels: ["call"])
  private let lastRefusedRenewal = registry.gauges(
    "apus_auth_last_refused_renewal_timestamp_seconds",
    "When a lease renewal was last rejected for its login or permissions, as a Unix time.",
    labels: ["client"])
  private let memoryUsed = registry.gauges(
    "apus_memory_budget_used_bytes",
    "Memory held for clients: incoming requests, queued requests, overflow and responses.",
    labels: ["use"])
  private let memoryLimit = registry.gauges(
    "apus_memory_budget_limit_bytes", "The part of --memory-budget that each use may hold.",
    labels: ["use"])

  public func setMemory(for use: String, used: Int, limit: Int) {
    memoryUsed.series(use).set(used)
    memoryLimit.series(use).set(limit)
  }

  /// - Parameter client: `user:NAME`, `certificate:NAME` or `address:HOST`.
  public func countHeldWrite(of client: String) { counter(heldWrites, client).increment() }

  public func countRefusedWrite(of client: String) { counter(refusedWrites, client).increment() }

  public func countHeldReads(_ count: Int, of client: String) {
    counter(heldReads, client).increment(by: UInt64(count))
  }

  public func countRefusedRead(of client: String) { counter(refusedReads, client).increment() }

  public func noteRefusedRenewal(of client: String, at unixTime: Int64) {
    lastRefusedRenewal.series([client], namedMax: Self.namedMax, others: ["others"]).set(unixTime)
  }

  public func countLongRead(bytes: Int, of client: String) {
    counter(longReadBytes, client).increment(by: UInt64(bytes))
  }

  private func counter(_ counters: Labelled<Counter>, _ client: String) -> Counter {
    counters.series([client], namedMax: Self.namedMax, others: ["others"])
  }
}
