import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// A request that is kept for the server log, in case it turns out to be slow.
enum RememberedRequest {
  case message(Bytes)
  /// The Raft entry that wraps the request.
  case entry(Bytes)
  /// A ``KeyRead`` of the call's subject, which needs no copy.
  case keyRead(isSerializable: Bool)
}

/// The metrics and log lines of calls.
extension Call {
  /// Longer requests are not kept until they are answered.
  private static let rememberedBytesMax = 1024

  func countStart() { counters.started.increment() }

  func countReceived(bytes: Int) {
    requestBytes += bytes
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

  /// Keeps a request for the case that it turns out to be slow. Costs a reference.
  func remember(_ message: Bytes) {
    guard message.count <= Self.rememberedBytesMax else { return }
    request = .message(message)
  }

  /// Keeps a request as its Raft entry, which the Raft log holds in memory anyway.
  func remember(entry: Bytes) {
    guard entry.count <= Self.rememberedBytesMax, method.requestKind != nil else { return }
    request = .entry(entry)
  }

  /// Records the latency of a finished call.
  func noteTime(code: Int, responseBytes: Int, failure: String?) {
    let took = pipeline.member.now - startedAt
    let seconds = pipeline.member.now.seconds(since: startedAt)
    counters.handlingTime?.observe(seconds)
    pipeline.requestTimes.observe(method, succeeded: code == 0, seconds: seconds)
    guard took > pipeline.member.slowCallMin, !method.mayLast else { return }
    noteSlow(took: took, responseBytes: responseBytes, failure: code == 0 ? nil : failure)
  }

  /// Logs etcd's two warnings about slow requests. Their fields are built lazily, because most of
  /// these lines are dropped when every request is slow.
  private func noteSlow(took: Duration, responseBytes: Int, failure: String?) {
    let (log, settings) = (pipeline.member.log, pipeline.member.settings)
    let isSlowRange = (method == .range || method == .rangeStream) && took > settings.slowApply
    guard isSlowRange || took > settings.slowRequest else { return }
    if isSlowRange {
      log.warn("apply request took too long") { fields in
        fields.add("took", took)
        fields.add("expected-duration", settings.slowApply)
        fields.add("prefix", "read-only range ")
        fields.add("request", requestText)
        fields.add("response", "size:\(responseBytes)")
        fields.add("error", failure)
      }
    }
    guard took > settings.slowRequest else { return }
    log.warn("request stats") { fields in
      fields.add("start time", Self.startTime(took))
      fields.add("time spent", took)
      fields.add("remote", connection?.stream.peerAddress)
      fields.add("response type", rpc.path)
      fields.add("request count", hasRequest ? 1 : 0)
      fields.add("request size", requestBytes)
      fields.add("response count", failure == nil ? 1 : 0)
      fields.add("response size", responseBytes)
      fields.add("request content", requestText)
      fields.add("error", failure)
    }
  }

  /// The request in etcd's words; empty if it was not kept.
  private var requestText: String {
    switch request {
    case nil: return ""
    case .entry(let entry): return RequestText.request(inEntry: entry) ?? ""
    case .message(let message):
      return method.requestKind.map { RequestText.request($0, message) } ?? ""
    case .keyRead(let isSerializable):
      var message = ProtobufWriter()
      subject?.key.withBytes { message.field(1, $0) }
      message.field(7, isSerializable)
      return RequestText.request(.range, message.bytes)
    }
  }

  private static func startTime(_ took: Duration) -> String {
    var encoder = LogLineEncoder(format: .console)
    encoder.timestamp(LogTime(WallClock.now - took))
    return String(decoding: encoder.bytes, as: UTF8.self)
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

  /// How to decode the request for the server log. Requests about users and roles are never logged.
  fileprivate var requestKind: InternalRequestEnvelope.Kind? {
    switch self {
    case .range, .rangeStream: .range
    case .put: .put
    case .txn: .txn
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

extension APIMethod {
  /// Where the method's counters are.
  var metricsIndex: Int { Self.metricsIndexes[rawValue] }

  private static let metricsIndexes: [Int] = {
    let metrics = MemberMetrics()
    return allCases.map { method in
      guard
        let index = metrics.grpc.methods.firstIndex(where: {
          "/\($0.service)/\($0.name)" == method.path
        })
      else { preconditionFailure("no counters for \(method.path)") }
      return index
    }
  }()
}
