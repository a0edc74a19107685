import EtcdAPI

/// Prints the answers inside a transaction as it prints them on their own.
protocol OperationPrinter {
  mutating func range(_ response: Etcdserverpb_RangeResponse)
  mutating func put(_ response: Etcdserverpb_PutResponse)
  mutating func deleteRange(_ response: Etcdserverpb_DeleteRangeResponse)
  mutating func txn(_ response: Etcdserverpb_TxnResponse)
}

extension OperationPrinter {
  mutating func operation(_ operation: Etcdserverpb_ResponseOp) {
    switch operation.response {
    case .responseRange(let response): range(response)
    case .responsePut(let response): put(response)
    case .responseDeleteRange(let response): deleteRange(response)
    case .responseTxn(let response): txn(response)
    case nil: break
    }
  }
}
