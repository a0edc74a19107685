public import ApusActors
public import ApusBase
public import ApusCompatibility
public import ApusHTTP
public import ApusTLS
public import RaftActor

/// What the rest of the member asks of its ``PeerTransport``.
public enum PeerCommand: Sendable {
  /// Raft messages for any members. Those to one member keep their order on each of its streams.
  /// A snapshot needs its file announced before it.
  case send([Message])
  /// The store file that goes with the next snapshot message to that member; it takes the place of
  /// one that no message has claimed.
  case snapshotBody(to: MemberID, any SnapshotBody)
  /// The whole membership as it is now (the own id may be in it), and every id ever removed.
  /// The `abandoned` among those are refused without being told of their removal.
  case members([PeerMember], removed: [MemberID], abandoned: [MemberID] = [])
  /// A new value of ``PeerConfiguration/peerVersionMin``.
  case peerVersionMin(Release)
  /// While it is on, peers of an older minor version than this member's are refused. Their open streams
  /// are closed too. ``peerVersionMin(_:)`` leaves those, because its value may come from an old entry.
  case excludeOlderPeers(Bool)
  /// See ``PeerTransport/post(to:path:body:contentType:headers:isFrequent:completion:)``.
  case post(to: MemberID, PeerQuestion)
  /// Closes everything. Later commands are ignored.
  case stop
}

/// A small request to another member's peer port, with its completion handler.
public struct PeerQuestion: Sendable {
  public typealias Completion = @Sendable (Result<PeerResponse, PeerError>) -> Void

  let path: String
  let headers: [HTTPField]
  let body: Bytes
  var isFrequent = false
  /// Called exactly once.
  let completion: Completion
}

/// A member of the cluster and where it listens for its peers.
public struct PeerMember: Sendable, Equatable {
  public var id: MemberID
  /// Base URLs such as `http://10.0.0.7:2380`, tried in turn.
  public var urls: [String]
  public var isLearner: Bool

  public init(id: MemberID, urls: [String], isLearner: Bool = false) {
    self.id = id
    self.urls = urls
    self.isLearner = isLearner
  }
}

/// A request on the peer port that is not Raft's, to be answered with
/// ``PeerTransport/respond(id:status:headers:body:)``.
public struct PeerRequest: Sendable {
  public let id: UInt64
  public let method: String
  /// The target up to the query, still percent-encoded.
  public let path: String
  let query: String
  public let headers: HTTP1Headers
  public let body: Bytes
  /// `host:port` of the client.
  public let remote: String
}

/// The answer to a request to another member's peer port.
public struct PeerResponse: Sendable, Equatable {
  public let status: Int
  public let headers: HTTP1Headers
  public let body: Bytes

  public init(status: Int, headers: HTTP1Headers, body: Bytes) {
    self.status = status
    self.headers = headers
    self.body = body
  }
}

/// Why a request to another member has no answer.
public enum PeerError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The member is not known here.
  case unknownMember(MemberID)
  case badURL(String)
  /// With Go's words, for example `dial tcp 127.0.0.1:1: connect: connection refused`.
  case connection(String)
  case timeout
  /// Too many requests wait for this member already.
  case overloaded
  case badResponse(String)
  case stopped

  public var description: String {
    switch self {
    case .unknownMember(let id): "member \(id.hex) not found"
    case .badURL(let url): "invalid peer URL \(url)"
    case .connection(let text): text
    case .timeout: "request timed out"
    case .overloaded: "too many requests to this peer"
    case .badResponse(let text): "bad response: \(text)"
    case .stopped: "peer transport stopped"
    }
  }
}

/// This member's identity, addresses and limits for the peer protocol.
public struct PeerConfiguration: Sendable {
  public var id: MemberID
  public var clusterID: ClusterID
  /// The peer URLs that this member tells others.
  public var advertisedURLs: [String]
  public var listen: [ListenAddress]
  /// Returns the listen addresses with their TLS settings. Nil for plaintext. Called on the loop.
  public var secureListeners: (@Sendable () -> [SecuredAddress])?
  public var dialing: PeerDialer
  /// An existing folder; received store files are put there.
  public var snapshotDirectory: String
  /// Estimates the size of a snapshot, for the progress of the pass that measures it.
  public var storeBytes: @Sendable () -> Int = { 0 }
  /// No Raft messages are exchanged with a peer of an earlier minor version.
  public var peerVersionMin = Release.undecided
  public var electionTimeout: Duration = .seconds(1)
  /// Largest body of a request that goes to ``PeerHost/requested(_:)``.
  var requestBodyBytesMax = 64 << 10
  /// Largest body of `POST /raft`: one message.
  var messageBytesMax = 128 << 20
  /// Bytes of one outgoing stream that may wait for the socket; more is dropped.
  var streamQueueBytesMax = 64 << 20
  /// Connections accepted at the same time.
  public var connectionsMax = 1024
  /// Connections to one member for frequent requests. They are opened when the others are busy.
  public var frequentConnectionsMax = 32
  /// Unanswered requests on one connection. Every release of Apus closes a connection that has more.
  static let pipelineDepth = 16
  /// A stream is closed after this long without data, as in etcd.
  var streamTimeout: Duration = .seconds(5)

  public init(
    id: MemberID, clusterID: ClusterID, advertisedURLs: [String], listen: [ListenAddress],
    dialing: PeerDialer = PeerDialer(), snapshotDirectory: String
  ) {
    self.id = id
    self.clusterID = clusterID
    self.advertisedURLs = advertisedURLs
    self.listen = listen
    self.dialing = dialing
    self.snapshotDirectory = snapshotDirectory
  }

  var dialTimeout: Duration { .seconds(1) + electionTimeout }
  /// A busy peer needs longer for TLS than its kernel needs for TCP, and dialing again only adds to
  /// its work. etcd too waits for its streams' read timeout (`newStreamRoundTripper` in rafthttp/util.go).
  var handshakeTimeout: Duration { max(dialTimeout, streamTimeout) }
  /// etcd's ReqTimeout.
  var requestTimeout: Duration { .seconds(5) + electionTimeout * 2 }
}

/// The two streams that a member opens to each other one and reads from.
enum PeerStreamKind: Sendable, CaseIterable {
  case message, msgapp

  var path: String {
    switch self {
    case .message: "/raft/stream/message/"
    case .msgapp: "/raft/stream/msgapp/"
    }
  }

  /// etcd's name in logs.
  var name: String {
    switch self {
    case .message: "stream Message"
    case .msgapp: "stream MsgApp v2"
    }
  }
}
