import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// etcd's gateway for JSON: calls of the API as HTTP requests under `/v3/`.
final class JSONGateway {
  private unowned let services: Services
  private let pipeline: RequestPipeline
  private let inbox: Inbox<ServerInput>
  /// Calls whose answers are being written in JSON on another thread, and the size of each.
  private var encoding: [UInt64: (call: JSONCall, messageBytes: Int)] = [:]
  private var decoding: [UInt64: JSONCall] = [:]

  /// - Parameter inbox: where ``ServerInput/encodedJSON(id:_:)`` goes.
  init(_ services: Services, inbox: Inbox<ServerInput>) {
    self.services = services
    self.inbox = inbox
    pipeline = services.pipeline
  }

  /// Begins a call that comes as JSON. `path` is below `/v3/`.
  ///
  /// - Parameter byOwnPage: the web UI asks, whose origin has been checked already.
  func serve(_ exchange: HTTPExchange, path: String, byOwnPage: Bool = false) {
    let policy = pipeline.member.settings.http.originPolicy(
      isSecure: exchange.connection?.isSecure == true)
    if !byOwnPage, policy.refuses(exchange.headers) {
      return exchange.respond(JSONStatus.response(OriginPolicy.refusal))
    }
    guard let route = JSONRoute.find(path) else {
      return exchange.respond(JSONStatus.response(GRPCStatus(.notFound, "Not Found")))
    }
    guard exchange.method == "POST" else {
      return exchange.respond(
        JSONStatus.response(GRPCStatus(.unimplemented, "Method Not Allowed")))
    }
    var deadline: Instant?
    if let text = exchange.headers.first("grpc-timeout"), !text.isEmpty {
      let timeout = Array(text.utf8).withUnsafeBufferPointer { GRPCTimeout.parse($0) }
      guard let timeout else {
        return exchange.respond(
          JSONStatus.response(GRPCStatus(.invalidArgument, "invalid grpc-timeout: \(text)")))
      }
      deadline = pipeline.member.now + .nanoseconds(timeout)
    }
    exchange.handler = JSONCall(
      exchange, route: route, metadata: Self.metadata(of: exchange.headers), deadline: deadline,
      services: services)
  }

  /// Decodes a large request on another thread; ``decoded(_:_:)`` follows.
  func decodeAside(_ call: JSONCall, _ route: JSONRoute, _ text: Bytes) {
    let id = pipeline.member.ids.next()
    decoding[id] = call
    pipeline.member.host.runAside(.json) { [inbox] in
      inbox.send(.decodedJSON(id: id, route.decodeResult(text)))
    }
  }

  func decoded(_ id: UInt64, _ result: Result<Bytes, JSONFailure>) {
    decoding.removeValue(forKey: id)?.decodedAside(result)
  }

  /// Writes a large answer's JSON on another thread; ``encoded(_:_:)`` follows.
  func encodeAside(_ call: JSONCall, _ route: JSONRoute, _ pieces: [Bytes], byteCount: Int) {
    let id = pipeline.member.ids.next()
    encoding[id] = (call, byteCount)
    pipeline.member.host.runAside(.json) { [inbox] in
      inbox.send(.encodedJSON(id: id, try? route.encode(Bytes(joining: pieces))))
    }
  }

  func encoded(_ id: UInt64, _ json: Bytes?) {
    guard let (call, count) = encoding.removeValue(forKey: id) else { return }
    call.encoded(json, messageBytes: count)
  }

  /// Metadata of a call from the headers of its request: `Authorization`, all that is called
  /// `Grpc-Metadata-...` under the rest of its name, and the mark that says it came by the gateway.
  static func metadata(of headers: HTTP1Headers) -> HeaderFields {
    let prefix = "grpc-metadata-"
    var fields = [HTTPField("grpcgateway-accept", headers.first("accept") ?? "")]
    for field in headers.fields {
      let name = field.name.lowercased()
      if name == "authorization" {
        fields.append(HTTPField(name, field.value))
      } else if name.hasPrefix(prefix), name.count > prefix.count {
        fields.append(HTTPField(String(name.dropFirst(prefix.count)), field.value))
      }
    }
    return HeaderFields(fields)
  }
}
