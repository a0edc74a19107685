import ApusBase
import ApusClientAPI
import ApusHTTP
import EtcdAPI
import StoreActor

/// Relays the web UI's calls and scrapes to other members, because a browser may reach only the
/// member that served the page.
///
/// They go to the other member's peer port with the caller's token, and that member checks them like
/// the calls of its own clients. The members exchange protobuf, not JSON.
struct MemberRelay {
  private static let methods: [APIMethod] = [.status, .defragment, .moveLeader, .usage, .events]
  private static let requestBytesMax = 4096

  let server: ServerHandle
  let metrics: MetricsPage

  private static func route(_ path: String) -> JSONRoute? {
    JSONRoute.find(path).flatMap { methods.contains($0.method) ? $0 : nil }
  }

  // MARK: - At the member that served the page

  /// - Parameter target: `ID/v3/...` or `ID/metrics`, with the member's ID in hexadecimal.
  func serve(_ exchange: HTTPExchange, _ target: Substring) {
    let path = String(target.drop { $0 != "/" })
    let route = Self.route(path)
    guard let member = MemberID(target.prefix { $0 != "/" }, radix: 16),
      server.storeStatus.membership[id: member] != nil,
      route != nil || path == RelayedCall.metricsPath
    else { return exchange.fail(.notFound, "Not Found") }
    exchange.handler = BodyReader(bytesMax: Self.requestBytesMax) { text in
      guard let text else {
        return exchange.fail(.resourceExhausted, "apus: the request is too large")
      }
      guard let route else { return scrape(member, for: exchange) }
      switch route.decodeResult(text) {
      case .failure(let error): exchange.fail(.invalidArgument, error.text)
      case .success(let request):
        post(request, to: member, path: path, for: exchange) { response in
          guard let json = try? route.encode(response) else {
            return exchange.fail(.internal, "apus: the response cannot be encoded as JSON")
          }
          exchange.respond(PageResponse(status: 200, contentType: "application/json", bytes: json))
        }
      }
    }
  }

  private func scrape(_ member: MemberID, for exchange: HTTPExchange) {
    guard server.admits(exchange) else { return }
    func respond(_ text: Bytes) {
      exchange.respond(
        PageResponse(status: 200, contentType: "text/plain; charset=utf-8", bytes: text))
    }
    if member == server.settings.member {
      metrics.withDatedText(for: exchange, respond)
    } else {
      post([], to: member, path: RelayedCall.metricsPath, for: exchange, onSuccess: respond)
    }
  }

  private func post(
    _ message: Bytes, to member: MemberID, path: String, for exchange: HTTPExchange,
    onSuccess: @escaping (Bytes) -> Void
  ) {
    let token = exchange.headers.first("authorization").map { [HTTPField("Authorization", $0)] }
    let headers = (token ?? []) + [HTTPField(RelayedCall.addressHeader, exchange.peerAddress)]
    server.post(to: member, path: RelayedCall.prefix + path, body: message, headers: headers) {
      status, body in
      switch status {
      case 200: onSuccess(body)
      case 400: exchange.respond(JSONStatus.response(GRPCStatus(relayed: body)))
      case nil:
        exchange.fail(.unavailable, "apus: member \(member.hex) does not respond on its peer port")
      default:
        exchange.fail(
          .unimplemented,
          "apus: member \(member.hex) does not accept relayed requests; connect to it directly")
      }
    }
  }

  // MARK: - At the other member

  func serve(_ relayed: RelayedCall) {
    let host = server.host
    if relayed.path == RelayedCall.metricsPath {
      return metrics.withDatedText(for: nil) { host.answerPeer(relayed.request, .message($0)) }
    }
    guard let route = Self.route(relayed.path) else {
      return host.answerPeer(relayed.request, .failure(EtcdError(.unimplemented, "Not Found")))
    }
    var fields = relayed.authorization.map { [HTTPField("authorization", $0)] } ?? []
    fields.append(HTTPField(RelayedCall.addressHeader, relayed.address ?? ""))
    let call = ServerCall(
      path: route.method.path, route: route.method.rawValue, deadline: nil,
      fields: HeaderFields(fields), owner: RelayedCaller(host, relayed.request))
    server.started(call, by: nil)
    server.received(call, relayed.message)
    if !call.isFinished { server.clientFinished(call) }
  }
}

/// Sends the response of a relayed call back to the member that relayed it.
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

extension GRPCStatus {
  fileprivate init(relayed body: Bytes) {
    let parts = String(decoding: body, as: UTF8.self).split(separator: " ", maxSplits: 1)
    self.init(
      parts.first.flatMap { Int($0) }.flatMap(StatusCode.init) ?? .unknown, String(parts.last ?? "")
    )
  }
}
