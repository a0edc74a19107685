/// The counters of every RPC, in the names of the Go gRPC library's Prometheus middleware.
///
/// Fed by the client server. All series exist with 0 from the start.
public struct GRPCMetrics: Sendable {
  public enum CallType: String, Sendable {
    case unary
    case serverStream = "server_stream"
    case bidiStream = "bidi_stream"
  }

  public typealias RPC = (service: String, name: String, type: CallType)

  /// The counters of one method. Kept by the client server next to the method's handler.
  public final class Method: Sendable {
    public let started: Counter
    public let messagesReceived: Counter
    public let messagesSent: Counter
    /// By status code, 0 to 16.
    private let handledByCode: [Counter]
    /// Nil unless `--metrics=extensive`.
    public let handlingTime: Histogram?

    fileprivate init(
      started: Counter, received: Counter, sent: Counter, handled: [Counter], time: Histogram?
    ) {
      self.started = started
      messagesReceived = received
      messagesSent = sent
      handledByCode = handled
      handlingTime = time
    }

    /// A call ended, also if the client vanished: started - handled must equal the open calls.
    /// - Parameter code: the gRPC status; one out of 0 to 16 counts as 2, Unknown.
    public func handled(code: Int) {
      handledByCode[handledByCode.indices.contains(code) ? code : 2].increment()
    }
  }

  /// In the order in which the RPCs were given.
  public let methods: [Method]
  private let byPath: [String: Method]

  /// - Parameter path: `/package.Service/Method`.
  public func method(path: String) -> Method? { byPath[path] }

  public init(_ registry: MetricsRegistry, rpcs: [RPC], extensive: Bool) {
    let labels = ["grpc_method", "grpc_service", "grpc_type"]
    let started = registry.counters(
      "grpc_server_started_total", "Total number of RPCs started on the server.", labels: labels)
    let received = registry.counters(
      "grpc_server_msg_received_total", "Total number of RPC messages received on the server.",
      labels: labels)
    let sent = registry.counters(
      "grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server.",
      labels: labels)
    let handled = registry.counters(
      "grpc_server_handled_total", "Total number of RPCs completed, by status.",
      labels: ["grpc_code"] + labels)
    let times =
      extensive
      ? registry.histograms(
        "grpc_server_handling_seconds", "Latency of RPCs handled by the server.", labels: labels,
        bounds: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]) : nil
    methods = rpcs.map { rpc in
      let values = [rpc.name, rpc.service, rpc.type.rawValue]
      return Method(
        started: started.series(values), received: received.series(values),
        sent: sent.series(values), handled: Self.codes.map { handled.series([$0] + values) },
        time: times?.series(values))
    }
    byPath = Dictionary(
      uniqueKeysWithValues: zip(rpcs.map { "/\($0.service)/\($0.name)" }, methods))
  }

  /// Status names by number.
  public static let codes = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound",
    "AlreadyExists", "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted",
    "OutOfRange", "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated",
  ]
}
