/// One row of a comparison.
struct ComparedLoad {
  /// Reads first, as they leave nothing behind.
  static let all = [
    ComparedLoad(name: "linearizable read", kind: .range),
    ComparedLoad(name: "linearizable read", kind: .range, connections: 128, streams: 1),
    ComparedLoad(name: "serializable read", kind: .range, isSerializable: true),
    ComparedLoad(name: "range of 100 keys", kind: .range, streams: 4, span: 100),
    ComparedLoad(name: "lease renewal", kind: .leaseKeepAlive, streams: 16),
    ComparedLoad(name: "put", kind: .put, connections: 1, streams: 1),
    ComparedLoad(name: "put", kind: .put, connections: 128, streams: 1, total: 100_000),
    ComparedLoad(name: "put", kind: .put, total: 150_000),
    ComparedLoad(name: "compare-and-put", kind: .txn(puts: 1), total: 150_000),
    ComparedLoad(name: "80 % reads", kind: .mixed(readShare: 0.8), total: 400_000),
    ComparedLoad(name: "put of 4 KiB", kind: .put, streams: 16, valueBytes: 4096, total: 10_000),
  ]

  var name: String
  var kind: Workload.Kind
  var connections = 16
  var streams = 64
  var valueBytes = 256
  var span = 1
  var isSerializable = false
  var isSequential = false
  /// Calls after which a round ends early, so that a fast cluster stays within etcd's default quota; 0 = none.
  var total = 0

  var title: String { "\(name), \(connections) x \(streams)" }
}
