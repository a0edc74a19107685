import ApusBase
import Synchronization

/// The member's ``LoadWindow``, which the client servers and the store write to.
public final class SharedLoad: Sendable {
  private let window = Mutex(LoadWindow())
  /// A copy of the window's, so that most requests take no lock.
  fileprivate let threshold = Atomic(0.0)
  private let watchClients = Mutex<[WatchHub.StreamID: String]>([:])

  public init() {}

  var periods: [LoadWindow.Period] { window.withLock { $0.periods } }

  func change(_ body: (inout LoadWindow) -> Void) {
    window.withLock {
      body(&$0)
      threshold.store($0.threshold, ordering: .relaxed)
    }
  }

  /// - Parameter client: nil when the stream has ended.
  public func setClient(_ client: String?, of stream: WatchHub.StreamID) {
    watchClients.withLock { clients in
      if let client { clients[stream] = client } else { clients.removeAndShrink(stream) }
    }
  }

  func client(of stream: WatchHub.StreamID) -> String? { watchClients.withLock { $0[stream] } }
}

/// Records the load of one thread. An item that is not kept costs a random number and a comparison.
public final class LoadRecorder {
  private let shared: SharedLoad
  @exclusivity(unchecked) private var generator: SeededGenerator

  public init(_ shared: SharedLoad, seed: UInt64) {
    self.shared = shared
    generator = SeededGenerator(seed: seed)
  }

  /// - Returns: the priority of an item of this size, if it is to be kept.
  public func draw(bytes: Int) -> Double? {
    let uniform = Double(Int64(generator.next() >> 11) + 1) * 0x1p-53
    let priority = LoadSample.weight(bytes: bytes) / uniform
    return priority > shared.threshold.load(ordering: .relaxed) ? priority : nil
  }

  public func keep(
    _ kind: LoadSample.Kind, key: ShortKey, client: String, bytesIn: Int, bytesOut: Int,
    priority: Double
  ) {
    let sample = LoadSample(
      key: key, kind: kind, bytesIn: bytesIn, bytesOut: bytesOut, client: client, priority: priority
    )
    shared.change { $0.add(sample) }
  }

  /// Streams without a client are the member's own, and do not count.
  func record(_ events: [WatchEvent], on stream: WatchHub.StreamID) {
    for index in events.indices {
      let bytes = events[index].byteCount
      guard let priority = draw(bytes: bytes), let client = shared.client(of: stream) else {
        continue
      }
      let key = events[index].key.withUnsafeBytes { ShortKey(beginningOf: $0) }
      keep(.event, key: key, client: client, bytesIn: 0, bytesOut: bytes, priority: priority)
    }
  }
}
