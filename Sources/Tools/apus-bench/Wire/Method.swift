// The calls that the generator makes.

import EtcdClient

/// A unary call of the etcd API, or one that is used like one.
enum Method: Int, CaseIterable, Sendable {
  case put, range, txn, leaseGrant, leaseKeepAlive

  var call: EtcdMethod {
    switch self {
    case .put: .put
    case .range: .range
    case .txn: .txn
    case .leaseGrant: .leaseGrant
    // One request, then the end of the stream: the server answers once and closes.
    case .leaseKeepAlive: .leaseKeepAlive
    }
  }

  var label: String {
    switch self {
    case .put: "put"
    case .range: "range"
    case .txn: "txn"
    case .leaseGrant: "lease grant"
    case .leaseKeepAlive: "lease keepalive"
    }
  }
}
