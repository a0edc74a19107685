import ApusActors
import ApusBase
import ApusStorage

/// What the deferred values of one delivery add up to, and the way to get them.
public final class DeferredValues: Sendable {
  struct Total {
    var bytes = 0
    /// The part that is too small for a file, and so is copied.
    var bytesInMemory = 0
    /// The oldest revision whose values may keep files open, or `max`.
    var firstWithFiles = Int64.max

    fileprivate mutating func add(_ other: Total) {
      bytes += other.bytes
      bytesInMemory += other.bytesInMemory
      firstWithFiles = min(firstWithFiles, other.firstWithFiles)
    }
  }

  let total: Total
  private let reader: Inbox<PreviousValueReader.Input>

  private init(_ total: Total, _ reader: Inbox<PreviousValueReader.Input>) {
    (self.total, self.reader) = (total, reader)
  }

  /// Asks for the ``WatchDelivery/slice`` of these events. Any thread.
  public func complete(_ events: [WatchEvent], for stream: WatchHub.StreamID) {
    reader.send(.complete(events, for: stream))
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
      if total.bytes > 0 { deliveries[index].deferred = DeferredValues(total, reader) }
    }
  }

  private static func total(of batch: WatchBatch) -> Total {
    batch.events.reduce(into: Total()) { total, event in
      guard let bytes = event.deferred?.byteCount else { return }
      total.add(
        PinnedRecord.mayHoldFile(recordBytes: bytes)
          ? Total(bytes: bytes, firstWithFiles: event.revision.main)
          : Total(bytes: bytes, bytesInMemory: bytes))
    }
  }
}
