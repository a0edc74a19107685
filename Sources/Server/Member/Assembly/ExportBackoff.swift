import ApusBase
import EtcdClient
import FoundationEssentials

/// Decides whether and when a batch of spans is sent again. The rules are those of "Failures" and
/// "OTLP/gRPC Throttling" in the OTLP specification.
struct ExportBackoff {
  private static let delayMax: Duration = .seconds(5)
  /// Keeps one wrong response from ending the export for good.
  private static let throttleSecondsMax: Int64 = 300

  private var next: Duration = .milliseconds(250)

  /// Nil if the batch must not be sent again.
  mutating func delay(after error: EtcdClientError) -> Duration? {
    let throttle = try? error.details.flatMap(Self.retryDelay)
    switch error.code {
    case .cancelled, .deadlineExceeded, .aborted, .outOfRange, .unavailable, .dataLoss: break
    case .resourceExhausted where throttle != nil: break
    default: return nil
    }
    defer { next = min(next * 2, Self.delayMax) }
    return max(throttle ?? .zero, next.scaled(by: .random(in: 0.8...1.2)))
  }

  /// Reads `RetryInfo.retry_delay` from the details of a `google.rpc.Status`.
  private static func retryDelay(in base64: String) throws -> Duration? {
    // gRPC allows binary fields without padding.
    let padding = String(repeating: "=", count: -base64.utf8.count & 3)
    guard let status = Data(base64Encoded: base64 + padding) else { return nil }
    let type = Bytes("type.googleapis.com/google.rpc.RetryInfo".utf8)
    for any in try fields(3, in: Bytes(status)) where try fields(1, in: any).last == type {
      let delay = try fields(1, in: fields(2, in: any).last ?? []).last ?? []
      return try delay.withUnsafeBytes {
        .seconds(min(max(0, try ProtobufReader.int64(1, in: $0)), throttleSecondsMax))
          + .nanoseconds(Int32(clamping: try ProtobufReader.int64(2, in: $0)))
      }
    }
    return nil
  }

  private static func fields(_ number: Int, in message: Bytes) throws -> [Bytes] {
    try message.withUnsafeBytes { message in
      var (reader, found) = (ProtobufReader(message), [Bytes]())
      while let field = try reader.next() {
        if field.number == number { found.append(try field.bytes()) }
      }
      return found
    }
  }
}
