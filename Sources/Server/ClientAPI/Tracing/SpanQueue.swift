public import ApusBase
public import ApusConfiguration
public import ApusObservability
import Synchronization

/// The encoded spans that wait for the collector. Any thread may add some, and none ever waits.
public final class SpanQueue: Sendable {
  static let batchBytes = 256 << 10
  static let batchesMax = 16

  let configuration: TracingConfiguration
  private let dropped: Counter
  private let batches = Mutex<[(spans: Bytes, count: Int)]>([])

  public init(_ configuration: TracingConfiguration, dropped: Counter) {
    self.configuration = configuration
    self.dropped = dropped
  }

  /// The spans of one call are kept or dropped together.
  func append(_ spans: [TraceSpan]) {
    var writer = ProtobufWriter(reserving: 1024)
    for span in spans { span.encode(into: &writer) }
    let bytes = writer.bytes
    batches.withLock { batches in
      if let last = batches.indices.last, batches[last].spans.count + bytes.count <= Self.batchBytes
      {
        batches[last].spans += bytes
        batches[last].count += spans.count
      } else if batches.count < Self.batchesMax {
        batches.append((bytes, spans.count))
      } else {
        dropped.increment(by: UInt64(spans.count))
      }
    }
  }

  /// Whether a batch is full, so that waiting for more spans gains nothing.
  public var hasFullBatch: Bool { batches.withLock { $0.count > 1 } }

  /// Takes the oldest batch, as a request to the collector.
  public func take() -> (request: Bytes, spanCount: Int)? {
    guard let batch = batches.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) else { return nil }
    var resource: [TraceSpan.Attribute] = [("service.name", .text(configuration.serviceName))]
    if !configuration.instanceID.isEmpty {
      resource.append(("service.instance.id", .text(configuration.instanceID)))
    }
    return (TraceSpan.exportRequest(batch.spans, resource: resource), batch.count)
  }
}
