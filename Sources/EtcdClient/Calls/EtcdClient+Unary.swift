// The way of a call with one request and one answer.

import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import SwiftProtobuf

extension EtcdClient {
  func deadline(_ timeout: CallOptions.Timeout) -> Instant? {
    limit(timeout).map { Instant.now + $0 }
  }

  func limit(_ timeout: CallOptions.Timeout) -> Duration? {
    switch timeout {
    case .standard: configuration.requestTimeout
    case .never: nil
    case .after(let duration): duration
    }
  }

  func metadata(_ call: CallOptions) -> [HTTPField] {
    configuration.requiresLeader || call.requireLeader ? [HTTPField("hasleader", "true")] : []
  }

  func encode(_ request: some Message) throws(EtcdClientError) -> [UInt8] {
    let bytes: [UInt8]
    do {
      bytes = try request.serializedBytes()
    } catch {
      throw EtcdClientError(.internal, "the request cannot be encoded: \(error)")
    }
    guard bytes.count <= configuration.sendMessageBytesMax else {
      throw EtcdClientError(
        .resourceExhausted,
        "trying to send message larger than max (\(bytes.count) vs. "
          + "\(configuration.sendMessageBytesMax))")
    }
    return bytes
  }

  func unary<Response: Message>(
    _ method: EtcdMethod, _ request: some Message, _ call: CallOptions,
    as: Response.Type = Response.self
  ) async throws(EtcdClientError) -> Response {
    let payload = try encode(request)
    let deadline = deadline(call.timeout)
    let bytes = try await core.unary(
      method, payload, endpoint: call.endpoint, metadata: metadata(call), deadline: deadline)
    do {
      return try Response(serializedBytes: bytes)
    } catch {
      throw EtcdClientError(.internal, "the answer cannot be decoded: \(error)")
    }
  }
}
