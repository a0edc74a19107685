// The way of a call with one request and one answer.

import ApusBase
import EtcdAPI
import SwiftProtobuf

extension EtcdClient {
  func deadline(_ timeout: CallOptions.Timeout) -> Instant? {
    switch timeout {
    case .standard: configuration.requestTimeout.flatMap { deadline(.after($0)) }
    case .never, .whileConnected: nil
    case .after(let duration): duration < Self.timeoutMax ? Instant.now + duration : nil
    case .until(let deadline): deadline
    }
  }

  /// Starts a timeout now, so that several calls together stay within it.
  func shared(_ timeout: CallOptions.Timeout) -> CallOptions.Timeout {
    deadline(timeout).map { .until($0) } ?? .never
  }

  /// Longer timeouts count as none, because the distance between two instants is limited.
  private static let timeoutMax: Duration = .seconds(100 * 365 * 86400)

  func callRequest(
    _ method: EtcdMethod, _ message: some Message, _ options: CallOptions
  ) throws(EtcdClientError) -> CallRequest {
    var request = CallRequest(method, try encode(message))
    request.endpoint = options.endpoint
    request.deadline = deadline(options.timeout)
    if options.timeout == .whileConnected { request.connectionWait = configuration.requestTimeout }
    request.requiresLeader = configuration.requiresLeader || options.requireLeader
    request.isPersistent = options.isPersistent
    request.isSafe = request.isSafe || options.isPersistent
    return request
  }

  private func encode(_ request: some Message) throws(EtcdClientError) -> [UInt8] {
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
    try await send(try callRequest(method, request, call))
  }

  func send<Response: Message>(_ request: CallRequest) async throws(EtcdClientError) -> Response {
    var request = request
    request.span = CallSpan(request.method)
    let bytes: [UInt8]
    do throws(EtcdClientError) {
      bytes = try await core.unary(request)
    } catch {
      request.span?.end(error)
      throw error
    }
    request.span?.end(nil)
    do {
      return try Response(serializedBytes: bytes)
    } catch {
      throw EtcdClientError(.internal, "the response cannot be decoded: \(error)")
    }
  }
}
