import ApusBase
import EtcdClient

/// Repeats the renewals that a member has not answered. It answers them in their order.
final class RenewalReplay: StreamReplay {
  private var unanswered = FirstInFirstOut<Int64>()
  private(set) var isStarting = true

  var byteCount: Int { unanswered.count * MemoryLayout<Int64>.size }
  var canMove: Bool { true }
  /// No lease has the ID 0, so this tests only the login.
  var trial: (method: EtcdMethod, request: Bytes)? { (.leaseKeepAlive, []) }
  /// Short while a renewal waits, because a client that logs in again can still save its leases.
  var hangTimeout: Duration { .seconds(unanswered.count > 0 ? 3 : 60) }

  func start(atApus: Bool) -> [Bytes] {
    isStarting = true
    var (leases, requests) = (unanswered, [Bytes]())
    while let lease = leases.popFirst() {
      var request = ProtobufWriter()
      request.field(1, signed: lease)
      requests.append(request.bytes)
    }
    return requests
  }

  func sending(_ request: Bytes) -> Bytes {
    unanswered.append(request.withUnsafeBytes { try? ProtobufReader.int64(1, in: $0) } ?? 0)
    return request
  }

  func refresh() -> Bytes? { nil }

  func scan(_ bytes: UnsafeRawBufferPointer) {}

  func endResponse() -> ReplayVerdict {
    isStarting = false
    _ = unanswered.popFirst()
    return .relay
  }
}
