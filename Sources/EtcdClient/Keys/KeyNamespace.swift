// A prefix that is added to the keys of requests and removed from the keys of responses.

package import EtcdAPI
package import FoundationEssentials

/// Translates between the keys that a client's user sees and the keys in the store.
package struct KeyNamespace: Sendable {
  /// Empty for a client that sees the whole store.
  let prefix: Data

  package init(prefix: Data = Data()) { self.prefix = prefix }

  // MARK: Requests

  package func apply<Request: KeyRangeRequest>(to request: Request) -> Request {
    guard !prefix.isEmpty else { return request }
    var request = request
    if request.key.isEmpty {
      // An empty key stays empty, so that the server refuses it as it would without a namespace.
      // Only in a watch does the server read it as the lowest key, which is outside the namespace.
      guard request is Etcdserverpb_WatchCreateRequest else { return request }
      request.key = KeyRange.zero
    }
    request.key = prefix + request.key
    if request.rangeEnd == KeyRange.zero {
      request.rangeEnd = KeyRange.end(ofPrefix: prefix)
    } else if !request.rangeEnd.isEmpty {
      request.rangeEnd = prefix + request.rangeEnd
    }
    return request
  }

  package func apply(to request: Etcdserverpb_PutRequest) -> Etcdserverpb_PutRequest {
    guard !prefix.isEmpty, !request.key.isEmpty else { return request }
    var request = request
    request.key = prefix + request.key
    return request
  }

  package func apply(to request: Etcdserverpb_TxnRequest) -> Etcdserverpb_TxnRequest {
    guard !prefix.isEmpty else { return request }
    var request = request
    request.compare = request.compare.map { apply(to: $0) }
    request.success = request.success.map { apply(to: $0) }
    request.failure = request.failure.map { apply(to: $0) }
    return request
  }

  private func apply(to operation: Etcdserverpb_RequestOp) -> Etcdserverpb_RequestOp {
    var operation = operation
    switch operation.request {
    case .requestRange(let request): operation.requestRange = apply(to: request)
    case .requestPut(let request): operation.requestPut = apply(to: request)
    case .requestDeleteRange(let request): operation.requestDeleteRange = apply(to: request)
    case .requestTxn(let request): operation.requestTxn = apply(to: request)
    case nil: break
    }
    return operation
  }

  // MARK: Responses

  package func strip<Response: KeyedResponse>(_ response: Response) -> Response {
    guard !prefix.isEmpty else { return response }
    var response = response
    // A copy, because the indices of a slice of `Data` do not start at zero.
    response.changeKeys { Data($0.dropFirst(prefix.count)) }
    return response
  }
}

/// A request for one key or a range of keys.
package protocol KeyRangeRequest {
  var key: Data { get set }
  var rangeEnd: Data { get set }
}

extension Etcdserverpb_RangeRequest: KeyRangeRequest {}
extension Etcdserverpb_DeleteRangeRequest: KeyRangeRequest {}
extension Etcdserverpb_WatchCreateRequest: KeyRangeRequest {}
extension Etcdserverpb_Compare: KeyRangeRequest {}

/// A response that contains keys.
package protocol KeyedResponse {
  mutating func changeKeys(_ change: (Data) -> Data)
}

extension Etcdserverpb_RangeResponse: KeyedResponse {
  package mutating func changeKeys(_ change: (Data) -> Data) {
    for index in kvs.indices { kvs[index].key = change(kvs[index].key) }
  }
}

extension Etcdserverpb_PutResponse: KeyedResponse {
  package mutating func changeKeys(_ change: (Data) -> Data) {
    if hasPrevKv { prevKv.key = change(prevKv.key) }
  }
}

extension Etcdserverpb_DeleteRangeResponse: KeyedResponse {
  package mutating func changeKeys(_ change: (Data) -> Data) {
    for index in prevKvs.indices { prevKvs[index].key = change(prevKvs[index].key) }
  }
}

extension Etcdserverpb_TxnResponse: KeyedResponse {
  package mutating func changeKeys(_ change: (Data) -> Data) {
    for index in responses.indices {
      switch responses[index].response {
      case .responseRange: responses[index].responseRange.changeKeys(change)
      case .responsePut: responses[index].responsePut.changeKeys(change)
      case .responseDeleteRange: responses[index].responseDeleteRange.changeKeys(change)
      case .responseTxn: responses[index].responseTxn.changeKeys(change)
      case nil: break
      }
    }
  }
}

extension Etcdserverpb_WatchResponse: KeyedResponse {
  package mutating func changeKeys(_ change: (Data) -> Data) {
    for index in events.indices {
      events[index].kv.key = change(events[index].kv.key)
      if events[index].hasPrevKv { events[index].prevKv.key = change(events[index].prevKv.key) }
    }
  }
}
