// The services of `apuspb`. Their messages are passed as bytes, because other modules define them.

extension EtcdClient {
  package func rawCall(
    _ method: EtcdMethod, _ message: [UInt8], endpoint: Endpoint?, timeout: Duration
  ) async throws(EtcdClientError) -> [UInt8] {
    var request = CallRequest(method, message)
    request.endpoint = endpoint
    request.deadline = deadline(.after(timeout))
    return try await core.unary(request)
  }
}
