import ApusBase
public import ApusObservability

/// The metrics of calls.
extension Call {
  func countStart() { counters.started.increment() }

  /// Like etcd's codec (v3rpc/codec.go), this and ``countSent(bytes:messages:)`` count the protobuf
  /// encoding of messages, without framing or compression.
  func countReceived(bytes: Int) {
    requestBytes += bytes
    pipeline.receivedBytes &+= bytes
    counters.messagesReceived.increment()
  }

  func countSent(bytes: Int, messages: Int = 1) {
    sentBytes += bytes
    pipeline.member.metrics.network.clientSentBytes.increment(by: UInt64(bytes))
    counters.messagesSent.increment(by: UInt64(messages))
  }

  func countEnd(code: Int) {
    counters.handled(code: code)
    recordLoad(code: code)
  }

  /// Records the latency of a finished call.
  func noteTime(code: Int) {
    let seconds = pipeline.member.now.seconds(since: startedAt)
    counters.handlingTime?.observe(seconds)
    pipeline.requestTimes.observe(method, succeeded: code == 0, seconds: seconds)
  }
}

/// The histograms of request times, found without a lookup: of every method that goes through Raft or
/// reads.
struct RequestTimes {
  private let histograms: [Histogram?]

  init(_ metrics: ServerMetrics) {
    histograms = APIMethod.allCases.flatMap { method -> [Histogram?] in
      guard let name = method.requestName else { return [nil, nil] }
      return ["false", "true"].map { metrics.requestDuration.series(name, $0) }
    }
  }

  func observe(_ method: APIMethod, succeeded: Bool, seconds: Double) {
    histograms[2 * method.rawValue + (succeeded ? 1 : 0)]?.observe(seconds)
  }
}

extension APIMethod {
  /// The label `type` of the request times; nil for calls that are not of this kind.
  fileprivate var requestName: String? {
    switch self {
    case .range: "Range"
    case .put: "Put"
    case .deleteRange: "DeleteRange"
    case .txn: "Txn"
    case .compact: "Compaction"
    case .leaseGrant: "LeaseGrant"
    case .leaseRevoke: "LeaseRevoke"
    default: nil
    }
  }

  /// The label `API` of failed streams.
  var streamName: String? {
    switch self {
    case .watch: "watch"
    case .leaseKeepAlive: "lease-keepalive"
    default: nil
    }
  }
}

extension GRPCMetrics {
  /// The methods of the API. A method's counters are at its raw value.
  public static let api: [RPC] = APIMethod.allCases.map {
    let type: CallType = $0.isBidirectional ? .bidiStream : $0.isStream ? .serverStream : .unary
    return ($0.name.service, $0.name.method, type)
  }
}
