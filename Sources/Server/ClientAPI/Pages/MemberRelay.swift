import ApusActors
public import ApusBase
import ApusHTTP
public import EtcdAPI
import StoreActor

/// Calls that the page makes of other members, by way of this one: a browser may only reach the member that served
/// the page.
///
/// They go to the other's peer port with the caller's token, and are checked there like those of its own clients.
/// Beside calls there are the other's metrics.
final class MemberRelay {
  private static let methods: [APIMethod] = [.status, .defragment, .moveLeader, .usage, .events]
  private static let requestBytesMax = 4096

  private unowned let services: Services
  private let pipeline: RequestPipeline
  private var waiting: [UInt64: RelayedRequest] = [:]

  init(_ services: Services) {
    self.services = services
    pipeline = services.pipeline
  }

  /// - Parameter path: `ID/v3/...` with the member's id in hexadecimal.
  func serve(_ exchange: HTTPExchange, _ path: Substring) {
    guard let slash = path.firstIndex(of: "/"), let id = MemberID(path[..<slash], radix: 16),
      pipeline.member.storeStatus.membership[id: id] != nil,
      let form = Self.form(of: String(path[slash...]))
    else { return exchange.respond(JSONStatus.response(GRPCStatus(.notFound, "Not Found"))) }
    let request = RelayedRequest(exchange, self, form, to: id, String(path[slash...]))
    exchange.handler = BodyReader(bytesMax: Self.requestBytesMax) { request.received($0) }
  }

  /// In which form a path is asked and answered; nil if it is not handed on.
  private static func form(of path: String) -> RelayedRequest.Form? {
    if path == RelayedCall.metricsPath { return .text }
    guard let route = JSONRoute.find(path), methods.contains(route.method) else { return nil }
    return .message(route)
  }

  fileprivate func send(_ request: RelayedRequest, _ message: Bytes) {
    let id = pipeline.member.ids.next()
    waiting[id] = request
    let token = request.exchange.headers.first("authorization")
    let address = HTTPField(
      RelayedCall.addressHeader, request.exchange.connection?.stream.peerAddress ?? "")
    pipeline.member.host.post(
      id: id, to: request.member, path: RelayedCall.prefix + request.path, body: message,
      headers: (token.map { [HTTPField("Authorization", $0)] } ?? []) + [address])
  }

  /// This member's own are asked for in the same way.
  fileprivate func sendForMetrics(_ request: RelayedRequest) {
    guard pipeline.admission.admits(request.exchange) else { return }
    guard request.member == pipeline.member.settings.member else { return send(request, []) }
    services.metricsPage.withDatedText(for: request.exchange) { request.answered(status: 200, $0) }
  }

  /// False if the answer is to a question of somebody else.
  func answered(_ id: UInt64, status: Int?, _ body: Bytes) -> Bool {
    guard let request = waiting.removeValue(forKey: id) else { return false }
    request.answered(status: status, body)
    return true
  }

  /// Makes a call for a client of another member.
  func serve(_ relayed: RelayedCall) {
    let host = pipeline.member.host
    if relayed.path == RelayedCall.metricsPath {
      return services.metricsPage.withDatedText(for: nil) {
        host.answerPeer(relayed.request, .message($0))
      }
    }
    guard let route = JSONRoute.find(relayed.path), Self.methods.contains(route.method) else {
      return host.answerPeer(relayed.request, .failure(EtcdError(.unimplemented, "Not Found")))
    }
    var fields = relayed.authorization.map { [HTTPField("authorization", $0)] } ?? []
    fields.append(HTTPField(RelayedCall.addressHeader, relayed.address ?? ""))
    let call = ServerCall(
      path: route.method.path, route: route.method.rawValue, deadline: nil,
      fields: HeaderFields(fields), owner: RelayedCaller(host, relayed.request))
    services.started(call, on: nil)
    relayed.message.withUnsafeBytes { services.received(call, $0) }
    if !call.isFinished { services.clientFinished(call) }
  }
}

/// A call for a client of another member, as it comes to the peer port.
public struct RelayedCall: Sendable {
  /// Stands before the path that the call has in the JSON gateway.
  public static let prefix = "/members"
  /// Carries the client's address, for the audit log.
  public static let addressHeader = "x-apus-client-address"
  /// Answered with ``MetricsPage/withDatedText(for:_:)``.
  static let metricsPath = "/metrics"

  /// Whether a request to the peer port is one.
  public static func covers(_ path: String) -> Bool {
    path.hasPrefix(prefix + "/v3/") || path == prefix + metricsPath
  }

  public var request: UInt64
  public var path: String
  public var authorization: String?
  public var address: String?
  /// In protobuf.
  public var message: Bytes

  public init(
    request: UInt64, path: String, authorization: String?, address: String? = nil, message: Bytes
  ) {
    self.request = request
    self.path = path
    self.authorization = authorization
    self.address = address
    self.message = message
  }
}

/// A call to another member, on its way there and back.
private final class RelayedRequest {
  enum Form {
    /// A call of the API: JSON here, protobuf between members.
    case message(JSONRoute)
    case text
  }

  let exchange: HTTPExchange
  let member: MemberID
  let path: String
  private let relay: MemberRelay
  private let form: Form

  init(
    _ exchange: HTTPExchange, _ relay: MemberRelay, _ form: Form, to member: MemberID,
    _ path: String
  ) {
    self.exchange = exchange
    self.relay = relay
    self.form = form
    self.member = member
    self.path = path
  }

  /// - Parameter text: nil if it is too large.
  func received(_ text: Bytes?) {
    guard let text else {
      return fail(GRPCStatus(.resourceExhausted, "apus: the request is too large"))
    }
    guard case .message(let route) = form else { return relay.sendForMetrics(self) }
    do throws(JSONFailure) {
      relay.send(self, try route.decode(text))
    } catch {
      fail(GRPCStatus(.invalidArgument, error.text))
    }
  }

  func answered(status: Int?, _ body: Bytes) {
    switch status {
    case nil:
      fail(GRPCStatus(.unavailable, "apus: member \(member.hex) does not respond on its peer port"))
    case 200:
      guard case .message(let route) = form else {
        return exchange.respond(
          PageResponse(status: 200, contentType: "text/plain; charset=utf-8", bytes: body))
      }
      guard let json = try? route.encode(body) else {
        return fail(GRPCStatus(.internal, "apus: the response cannot be encoded as JSON"))
      }
      exchange.respond(PageResponse(status: 200, contentType: "application/json", bytes: json))
    case 400: fail(GRPCStatus(relayed: body))
    default:
      fail(
        GRPCStatus(
          .unimplemented,
          "apus: member \(member.hex) does not accept relayed requests; connect to it directly"))
    }
  }

  private func fail(_ status: GRPCStatus) { exchange.respond(JSONStatus.response(status)) }
}

/// Sends the answer of a call back to the member that it came from.
private final class RelayedCaller: LocalCallOwner {
  private let host: any ServerHost
  private let request: UInt64
  private var answer = Bytes()

  init(_ host: any ServerHost, _ request: UInt64) {
    self.host = host
    self.request = request
  }

  var queuedBytes: Int { 0 }
  func callResumed(_ call: ServerCall) {}
  func call(_ call: ServerCall, sent message: Bytes) { answer = message }

  func call(_ call: ServerCall, finished status: GRPCStatus) {
    let error = EtcdError(status.code, status.message)
    host.answerPeer(request, status.isOK ? .message(answer) : .failure(error))
  }
}

extension EtcdError {
  /// The body of an answer between members that tells of this error.
  public var relayed: String { "\(code.rawValue) \(message)" }
}

extension GRPCStatus {
  fileprivate init(relayed body: Bytes) {
    let parts = String(decoding: body, as: UTF8.self).split(separator: " ", maxSplits: 1)
    self.init(
      parts.first.flatMap { Int($0) }.flatMap(StatusCode.init) ?? .unknown, String(parts.last ?? "")
    )
  }
}
