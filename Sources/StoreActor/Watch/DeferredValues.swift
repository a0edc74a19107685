import ApusActors
import ApusBase
import ApusStorage

/// The deferred values of one delivery, and the way to get them.
///
/// Unchecked: only the ``PreviousValueReader`` uses the variable.
public final class DeferredValues: @unchecked Sendable {
  struct Total {
    var bytes = 0
    var firstRevision = Int64.max
    /// Pinning copies small values, and keeps the files of large ones open.
    var hasSmall = false
    var hasLarge = false

    fileprivate mutating func add(_ other: Total) {
      bytes += other.bytes
      firstRevision = min(firstRevision, other.firstRevision)
      hasSmall = hasSmall || other.hasSmall
      hasLarge = hasLarge || other.hasLarge
    }
  }

  let total: Total
  let outputs: [WatchOutput]
  /// How many events of `outputs` the stream has got.
  var completedEvents = 0
  private let reader: Inbox<PreviousValueReader.Input>

  init(_ total: Total, in outputs: [WatchOutput], reader: Inbox<PreviousValueReader.Input>) {
    (self.total, self.outputs, self.reader) = (total, outputs, reader)
  }

  /// Asks for the ``WatchDelivery/slice`` of the delivery's next events. Any thread.
  public func complete(_ events: [WatchEvent], for stream: WatchHub.StreamID) {
    reader.send(.complete(.init(events: events, values: self, stream: stream)))
  }

  /// Marks the deliveries that have deferred values.
  static func attach(
    to deliveries: inout [WatchDelivery], reader: Inbox<PreviousValueReader.Input>
  ) {
    // Thousands of streams may share one long list.
    var last = (list: UInt64?.none, total: Total())
    for index in deliveries.indices {
      var total = Total()
      for case .events(let batch) in deliveries[index].outputs {
        if batch.listNumber == nil || batch.listNumber != last.list {
          last = (batch.listNumber, Self.total(of: batch))
        }
        total.add(last.total)
      }
      deliveries[index].eventBytes -= total.bytes
      guard total.bytes > 0 else { continue }
      deliveries[index].deferred = DeferredValues(
        total, in: deliveries[index].outputs, reader: reader)
    }
  }

  private static func total(of batch: WatchBatch) -> Total {
    batch.events.reduce(into: Total()) { total, event in
      guard event.deferredRecord != nil else { return }
      let bytes = event.deferredBytes
      let isLarge = PinnedRecord.mayHoldFile(recordBytes: bytes)
      total.add(
        Total(
          bytes: bytes, firstRevision: event.revision.main, hasSmall: !isLarge,
          hasLarge: isLarge))
    }
  }
}
