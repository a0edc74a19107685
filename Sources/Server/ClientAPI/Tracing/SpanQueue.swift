public import ApusBase
public import ApusConfiguration
public import ApusObservability
import Synchronization

/// The encoded spans that wait for the collector. Any thread may add some, and none ever waits.
public final class SpanQueue: Sendable {
  private struct Waiting {
    var batches: [(spans: Bytes, count: Int)] = []
    var bytes = 0
    var count = 0
  }

  private static let batchBytes = 256 << 10
  private static let bytesMax = 4 << 20

  let configuration: TracingConfiguration
  private let variables: TracingVariables
  private let resource: [TraceSpan.Attribute]
  private let dropped: Counter
  private let waiting = Mutex(Waiting())

  public init(
    _ configuration: TracingConfiguration, _ variables: TracingVariables, dropped: Counter
  ) {
    self.configuration = configuration
    self.variables = variables
    self.dropped = dropped
    // As in etcd, the flags take precedence.
    var resource = variables.resource
    resource["service.name"] = configuration.serviceName
    if !configuration.instanceID.isEmpty {
      resource["service.instance.id"] = configuration.instanceID
    }
    self.resource = resource.sorted { $0.key < $1.key }.map { ($0.key, .text($0.value)) }
  }

  /// The spans of one call are kept or dropped together, and go into one batch.
  func append(_ spans: [TraceSpan]) {
    var writer = ProtobufWriter(reserving: 1024)
    for span in spans { span.encode(into: &writer, limits: variables) }
    let bytes = writer.bytes
    waiting.withLock { waiting in
      let hasRoom =
        variables.queuedSpansMax.map { waiting.count + spans.count <= $0 }
        ?? (waiting.bytes + bytes.count <= Self.bytesMax)
      guard hasRoom else { return dropped.increment(by: UInt64(spans.count)) }
      waiting.bytes += bytes.count
      waiting.count += spans.count
      if let last = waiting.batches.indices.last,
        waiting.batches[last].spans.count + bytes.count <= Self.batchBytes,
        waiting.batches[last].count + spans.count <= variables.batchSpansMax
      {
        waiting.batches[last].spans += bytes
        waiting.batches[last].count += spans.count
      } else {
        waiting.batches.append((bytes, spans.count))
      }
    }
  }

  /// Whether waiting for more spans gains nothing, or risks that some are dropped.
  public var hasFullBatch: Bool {
    waiting.withLock { $0.batches.count > 1 || $0.count > (variables.queuedSpansMax ?? .max) / 2 }
  }

  /// Takes the oldest batch, as a request to the collector.
  public func take() -> (request: Bytes, spanCount: Int)? {
    let batch = waiting.withLock { waiting -> (spans: Bytes, count: Int)? in
      guard let batch = waiting.batches.first else { return nil }
      waiting.batches.removeFirst()
      waiting.bytes -= batch.spans.count
      waiting.count -= batch.count
      return batch
    }
    return batch.map { (TraceSpan.exportRequest($0.spans, resource: resource), $0.count) }
  }
}
