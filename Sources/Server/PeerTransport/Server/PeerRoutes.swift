public import ApusBase
import ApusCompatibility
public import ApusHTTP

/// What to do with a request on the peer port, by its head alone.
enum PeerRoute: Equatable {
  case stream(PeerStreamKind, from: MemberID)
  case message
  case snapshot
  case probing
  /// Not Raft's: for the rest of the member.
  case other
  case refuse(PeerRefusal)
}

/// An error answer in the form of Go's `http.Error`, or of etcd's `HTTPError`.
public struct PeerRefusal: Equatable, Sendable {
  public let status: Int
  public let text: String
  var allow: String?
  /// The text is the `message` of a JSON object.
  var isJSON = false

  static func wrongVerb(allow: String) -> PeerRefusal {
    PeerRefusal(status: 405, text: "Method Not Allowed", allow: allow)
  }
  static let browser = PeerRefusal(status: 421, text: "the peer port does not serve browsers")
  static let incompatibleVersion = PeerRefusal(status: 412, text: incompatibleVersionText)
  static let clusterMismatch = PeerRefusal(status: 412, text: clusterMismatchText)
  /// Also returned for a message to a former member at this address. etcd 3.6 and later return 403
  /// for that, which makes the sender exit although it has only missed a membership change.
  static let processing = PeerRefusal(status: 500, text: "error processing raft message")
  static let removedSender = PeerRefusal(
    status: 403, text: "cannot process message from removed member", isJSON: true)
  /// etcd exits on the first 403 or 410 from any peer, but only retries after this status (`dial`
  /// in rafthttp/stream.go, and `checkPostResponse` in rafthttp/util.go).
  public static let abandonedSender = PeerRefusal(
    status: 409, text: "this member has left the sender's cluster")

  /// Peers compare these two texts.
  static let incompatibleVersionText = "incompatible version"
  public static let clusterMismatchText = "cluster ID mismatch"

  /// Whether a POST's answer says that its sender was removed. See ``processing`` for the other 403.
  static func saysRemoved(status: Int, body: Bytes) -> Bool {
    status == 403 && !String(decoding: body, as: UTF8.self).contains("mismatch member")
  }

  public var headers: [HTTPField] {
    if isJSON { return [HTTPField("Content-Type", "application/json")] }
    var fields = [
      HTTPField("Content-Type", "text/plain; charset=utf-8"),
      HTTPField("X-Content-Type-Options", "nosniff"),
    ]
    if let allow { fields.append(HTTPField("Allow", allow)) }
    return fields
  }

  public var body: Bytes { Bytes((isJSON ? "{\"message\":\"\(text)\"}" : "\(text)\n").utf8) }
}

/// The sender of a request, according to its headers.
struct PeerSender: Equatable {
  let id: MemberID
  let urls: [String]
}

struct PeerDecision: Equatable {
  let route: PeerRoute
  /// A sender that may need responses although it is not known as a member yet.
  var remember: PeerSender?
}

/// The checks of etcd's peer handlers, in its order.
struct PeerRouter {
  enum Standing { case member, removed, abandoned, unknown }

  let id: MemberID
  let clusterID: ClusterID
  var peerVersionMin = Release.undecided

  func decide(
    _ head: HTTP1RequestHead, standing: (MemberID) -> Standing
  ) -> PeerDecision {
    if Self.mayBeFromPage(head) { return PeerDecision(route: .refuse(.browser)) }
    let path = head.path
    switch path {
    case "/raft": return decidePost(head, .message)
    case "/raft/snapshot": return decidePost(head, .snapshot)
    case "/raft/probing": return PeerDecision(route: .probing)
    default: break
    }
    guard path.hasPrefix("/raft/stream/") else { return PeerDecision(route: .other) }
    return decideStream(head, path, standing)
  }

  /// A web page reaches a plaintext port through DNS rebinding. Browsers send these headers with its
  /// requests, and no peer does.
  private static func mayBeFromPage(_ head: HTTP1RequestHead) -> Bool {
    guard !head.headers.contains("origin") else { return true }
    // Node.js states a language too. A page in Firefox can pose as Node.js, so such a client gets
    // only the pages that scripts read.
    let isScript =
      head.headers.first("user-agent")?.hasPrefix("Mozilla/") != true
      && ["/members", "/version", "/raft/probing"].contains(head.path)
    return head.headers.contains("accept-language") && !isScript
  }

  private func decidePost(_ head: HTTP1RequestHead, _ route: PeerRoute) -> PeerDecision {
    guard head.method == "POST" else {
      return PeerDecision(route: .refuse(.wrongVerb(allow: "POST")))
    }
    if let refusal = incompatibility(head.headers) { return PeerDecision(route: .refuse(refusal)) }
    if isOutdated(head.headers) { return PeerDecision(route: .refuse(.incompatibleVersion)) }
    return PeerDecision(route: route, remember: Self.sender(in: head.headers))
  }

  static func sender(in headers: HTTP1Headers) -> PeerSender? {
    headers.first("X-Server-From").flatMap(memberID).flatMap { sender($0, headers) }
  }

  private func decideStream(
    _ head: HTTP1RequestHead, _ path: String, _ standing: (MemberID) -> Standing
  ) -> PeerDecision {
    guard head.method == "GET" else {
      return PeerDecision(route: .refuse(.wrongVerb(allow: "GET")))
    }
    if let refusal = incompatibility(head.headers) { return PeerDecision(route: .refuse(refusal)) }
    func refuse(_ status: Int, _ text: String, remember: PeerSender? = nil) -> PeerDecision {
      PeerDecision(route: .refuse(PeerRefusal(status: status, text: text)), remember: remember)
    }
    guard let kind = PeerStreamKind.allCases.first(where: { path.hasPrefix($0.path) }) else {
      return refuse(404, "invalid path")
    }
    let last = path.dropFirst(kind.path.utf8.count)
    if last.contains("/") { return refuse(404, "invalid path") }
    guard let from = Self.memberID(String(last)) else { return refuse(404, "invalid from") }
    switch standing(from) {
    case .removed: return refuse(410, "removed member")
    case .abandoned: return PeerDecision(route: .refuse(.abandonedSender))
    case .unknown:
      return refuse(
        404, "error sender not found", remember: Self.sender(from, head.headers))
    case .member: break
    }
    // A removed member must learn of its removal, even if the cluster version has risen since.
    if isOutdated(head.headers) { return PeerDecision(route: .refuse(.incompatibleVersion)) }
    guard head.headers.first("X-Raft-To") == id.hex else {
      return refuse(412, "to field mismatch")
    }
    return PeerDecision(route: .stream(kind, from: from))
  }

  /// Whether the sender states a version that the cluster has left behind.
  func isOutdated(_ headers: HTTP1Headers) -> Bool {
    headers.first("X-Server-Version").flatMap(Release.init) ?? peerVersionMin < peerVersionMin
  }

  private func incompatibility(_ headers: HTTP1Headers) -> PeerRefusal? {
    guard let server = Self.version(headers.first("X-Server-Version")),
      let minimum = Self.version(headers.first("X-Min-Cluster-Version")),
      server >= .undecided, minimum.withoutPatch <= .ownVersion
    else { return .incompatibleVersion }
    return headers.first("X-Etcd-Cluster-ID") == clusterID.hex ? nil : .clusterMismatch
  }

  private static func version(_ text: String?) -> Release? {
    guard let text, !text.isEmpty else { return .unstated }
    return Release(text)
  }

  private static func sender(_ id: MemberID, _ headers: HTTP1Headers) -> PeerSender? {
    guard let urls = headers.first("X-PeerURLs"), !urls.isEmpty else { return nil }
    return PeerSender(id: id, urls: urls.split(separator: ",").map(String.init))
  }

  /// Go's `ParseUint(text, 16, 64)`, which takes no sign; nil for 0, which is nobody.
  private static func memberID(_ text: String) -> MemberID? {
    guard text.utf8.first != UInt8(ascii: "+"), let id = MemberID(text, radix: 16), id != 0 else {
      return nil
    }
    return id
  }
}
