/// Who keeps a member busy. etcd has no such series.
public struct ClientMetrics: Sendable {
  /// Clients that have a series of their own; the others share one.
  private static let namedMax = 1000

  private let heldWrites: Labelled<Counter>
  private let refusedWrites: Labelled<Counter>
  private let heldReads: Labelled<Counter>
  private let refusedReads: Labelled<Counter>
  private let longReadBytes: Labelled<Counter>

  init(_ registry: MetricsRegistry) {
    heldWrites = registry.counters(
      "apus_client_held_writes_total",
      "Writes that waited for their client's turn, as more was on its way than the log takes at a time.",
      labels: ["client"])
    refusedWrites = registry.counters(
      "apus_client_refused_writes_total",
      "Writes that were refused as their client's queue was full.",
      labels: ["client"])
    heldReads = registry.counters(
      "apus_client_held_reads_total",
      "Reads that have waited until their connection had taken the answers to earlier ones.",
      labels: ["client"])
    refusedReads = registry.counters(
      "apus_client_refused_reads_total",
      "Reads that were refused as their connection's queue was full.",
      labels: ["client"])
    longReadBytes = registry.counters(
      "apus_client_long_read_bytes_total",
      "Bytes of answers above 256 KiB that were read in slices.", labels: ["client"])
  }

  /// - Parameter client: `user:NAME`, `certificate:NAME` or `address:HOST`.
  public func countHeldWrite(of client: String) { counter(heldWrites, client).increment() }

  public func countRefusedWrite(of client: String) { counter(refusedWrites, client).increment() }

  public func countHeldReads(_ count: Int, of client: String) {
    counter(heldReads, client).increment(by: UInt64(count))
  }

  public func countRefusedRead(of client: String) { counter(refusedReads, client).increment() }

  public func countLongRead(bytes: Int, of client: String) {
    counter(longReadBytes, client).increment(by: UInt64(bytes))
  }

  private func counter(_ counters: Labelled<Counter>, _ client: String) -> Counter {
    counters.series([client], namedMax: Self.namedMax, others: ["others"])
  }
}
