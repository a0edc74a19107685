import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusTestSupport
import Glibc
import RaftActor
import Synchronization
import Testing

@testable import ApusObservability
@testable import ApusPeerTransport

/// A transport, its loop (if it has one of its own) and everything it has said.
final class TestPeer: Sendable {
  struct News {
    var received: [Message] = []
    var unreachable: [MemberID] = []
    var snapshotsSent: [Bool] = []
    var snapshots: [(message: Message, path: String)] = []
    var requests: [PeerRequest] = []
    var responses: [UInt64: Result<PeerResponse, PeerError>] = [:]
    var active: [MemberID: Bool] = [:]
    var removed = 0
    var congestion: [Bool] = []
    /// Lines in JSON.
    var log: [String] = []

    func logged(_ text: String, _ field: String? = nil) -> Int {
      log.count { line in
        line.contains("\"msg\":\"\(text)\"")
          && (field == nil || line.contains("\"\(field ?? "")\":"))
      }
    }

    /// Streams that have been opened to this member so far.
    var writersAttached: Int {
      logged("established TCP streaming connection with remote peer", "stream-writer-type")
    }
  }

  static let clusterID: ClusterID = 0xc1

  let id: MemberID
  let port: UInt16
  let directory: String
  let transport: PeerTransport
  private let shared: Shared
  private let ownLoop: EventLoop?

  private final class Shared: PeerHost {
    let news = Mutex(News())

    func received(_ messages: [Message]) { news.withLock { $0.received += messages } }
    func unreachable(_ member: MemberID) { news.withLock { $0.unreachable.append(member) } }
    func peerGone(_ member: MemberID, inactive: [MemberID]) {}
    func snapshotSent(to member: MemberID, succeeded: Bool) {
      news.withLock { $0.snapshotsSent.append(succeeded) }
    }
    func snapshotBegan() {}
    func snapshotReceived(_ message: Message, path: String) {
      news.withLock { $0.snapshots.append((message, path)) }
    }
    func requested(_ request: PeerRequest) { news.withLock { $0.requests.append(request) } }
    func peerChanged(_ member: MemberID, isActive: Bool) {
      news.withLock { $0.active[member] = isActive }
    }
    func linksChanged(areCongested: Bool) { news.withLock { $0.congestion.append(areCongested) } }
    func peerStated(_ release: Release, _ member: MemberID) {}
    func called(by sender: PeerMember, isOfOtherCluster: Bool) {}
    func removedFromCluster(accordingTo peer: MemberID) { news.withLock { $0.removed += 1 } }
  }

  private let network = NetworkMetrics(MetricsRegistry())

  /// - Parameter loop: a loop that has not been started; nil makes and starts one.
  init(
    _ id: MemberID, port: UInt16 = freePort(), clusterID: ClusterID = TestPeer.clusterID,
    loop: EventLoop? = nil, adjust: (inout PeerConfiguration) -> Void = { _ in }
  ) throws {
    self.id = id
    self.port = port
    directory = try makeDirectory()
    let shared = Shared()
    self.shared = shared
    var configuration = PeerConfiguration(
      id: id, clusterID: clusterID, advertisedURLs: ["http://127.0.0.1:\(port)"],
      listen: [.tcp(host: "127.0.0.1", port: port)], snapshotDirectory: directory)
    adjust(&configuration)
    ownLoop = loop == nil ? try EventLoop() : nil
    guard let chosen = loop ?? ownLoop else { throw SetupError() }
    let log = EtcdLogger(
      sink: LogSink(LogOptions(), clock: { LogTime(seconds: 0, nanoseconds: 0) }) { line in
        shared.news.withLock { $0.log.append(String(decoding: line, as: UTF8.self)) }
      })
    transport = PeerTransport(
      configuration: configuration, host: shared,
      metrics: PeerMetrics(local: id, network: network, disk: DiskMetrics(MetricsRegistry())),
      log: log, loop: chosen)
    #expect(try transport.start() == [port])
    try ownLoop?.start(name: "peer \(id.hex)")
  }

  var member: PeerMember { PeerMember(id: id, urls: ["http://127.0.0.1:\(port)"]) }

  var news: News { shared.news.withLock { $0 } }

  /// Bytes of Raft that have gone to and come from a member.
  func sentBytes(to id: MemberID) -> UInt64 { network.peerSentBytes.series(id.hex).value }
  func receivedBytes(from id: MemberID) -> UInt64 {
    network.peerReceivedBytes.series(id.hex).value
  }
  func hasRoundTrip(to id: MemberID) -> Bool {
    (network.peerRoundTripTime.series(id.hex).snapshot().cumulative.last ?? 0) > 0
  }

  /// Requests whose answers are put down as `responses[id]`.
  func post(
    _ id: UInt64, to member: MemberID, _ body: Bytes, path: String = "/leases",
    isFrequent: Bool = false
  ) {
    transport.post(
      to: member, path: path, body: body, contentType: "application/protobuf",
      headers: [HTTPField("Authorization", "t")], isFrequent: isFrequent, completion: note(id))
  }

  private func note(_ id: UInt64) -> PeerQuestion.Completion {
    { [shared] result in shared.news.withLock { $0.responses[id] = result } }
  }

  func submit(_ command: PeerCommand) { transport.submit(command) }

  func join(_ peers: [TestPeer], removed: [MemberID] = []) {
    submit(.members(peers.map(\.member), removed: removed))
  }

  /// Waits until the condition holds; records an issue after `seconds`.
  @discardableResult
  func wait(
    _ what: String, seconds: Double = 5, sourceLocation: SourceLocation = #_sourceLocation,
    _ condition: (News) -> Bool
  ) -> Bool {
    let deadline = Instant.now + .seconds(seconds)
    while Instant.now < deadline {
      if condition(news) { return true }
      usleep(2000)
    }
    Issue.record("member \(id.hex) waited in vain: \(what)", sourceLocation: sourceLocation)
    return false
  }

  func stop() {
    transport.submit(.stop)
    ownLoop?.stopAndJoin()
    try? Directory.removeAll(directory)
  }
}

struct SetupError: Error {}

/// Runs `body` with peers that know each other and whose streams are all attached.
func withPeers(
  _ count: Int, sharedLoop: Bool = false, adjust: (inout PeerConfiguration) -> Void = { _ in },
  _ body: ([TestPeer]) throws -> Void
) throws {
  let loop = sharedLoop ? try EventLoop() : nil
  let peers = try (1...count).map { try TestPeer(MemberID($0), loop: loop, adjust: adjust) }
  try loop?.start(name: "peers")
  defer {
    for peer in peers { peer.stop() }
    loop?.stopAndJoin()
  }
  for peer in peers { peer.join(peers) }
  for peer in peers {
    peer.wait("streams") { $0.writersAttached >= 2 * (count - 1) }
  }
  try body(peers)
}

private func loopback(_ port: UInt16) -> sockaddr_in {
  var address = sockaddr_in()
  address.sin_family = sa_family_t(AF_INET)
  address.sin_port = port.bigEndian
  address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
  return address
}

func makeDirectory() throws -> String {
  var template = Array("/tmp/apus-peer-XXXXXX".utf8CString)
  guard mkdtemp(&template) != nil else { throw SetupError() }
  return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

/// A blocking TCP server.
final class RawServer {
  let port = freePort()
  private let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)

  init() throws {
    var address = loopback(port)
    // Accepted connections inherit it.
    var limit = timeval(tv_sec: 3, tv_usec: 0)
    setsockopt(
      descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    let status = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    if status != 0 || listen(descriptor, 16) != 0 { throw SetupError() }
  }

  deinit { close(descriptor) }

  func accept() throws -> RawClient {
    let connection = Glibc.accept(descriptor, nil, nil)
    if connection < 0 { throw SetupError() }
    return RawClient(adopting: connection)
  }
}

/// A blocking TCP client.
final class RawClient {
  private let descriptor: Int32

  fileprivate init(adopting descriptor: Int32) { self.descriptor = descriptor }

  init(_ port: UInt16) throws {
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = loopback(port)
    var limit = timeval(tv_sec: 3, tv_usec: 0)
    setsockopt(
      descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    let status = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    if status != 0 { throw SetupError() }
  }

  deinit { close(descriptor) }

  func send(_ text: String) { send(Bytes(text.utf8)) }

  func send(_ bytes: Bytes) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes {
        Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      if count <= 0 { return }
      rest = rest.dropFirst(count)
    }
  }

  /// What has arrived, at most `limit` bytes; empty at the end; nil after three silent seconds.
  func receive(_ limit: Int = 65536) -> Bytes? {
    var buffer = Bytes(repeating: 0, count: limit)
    let count = read(descriptor, &buffer, limit)
    if count < 0 { return errno == EAGAIN ? nil : [] }
    return Bytes(buffer[..<count])
  }

  /// Reads until the text contains `marker`, or nothing more comes.
  func receive(until marker: String) -> String {
    var bytes: Bytes = []
    while true {
      let text = String(decoding: bytes, as: UTF8.self)
      if text.contains(marker) { return text }
      guard let more = receive(), !more.isEmpty else { return text }
      bytes += more
    }
  }

  /// True if the other side has closed, after any bytes.
  func isAtEnd() -> Bool {
    while let bytes = receive() {
      if bytes.isEmpty { return true }
    }
    return false
  }
}
