public import ApusActors
public import ApusBase
public import ApusHTTP
public import ApusObservability

/// The actor that communicates with the other members, using etcd's peer protocol over HTTP/1.1.
///
/// It listens on the peer port, keeps two streams to and from each member, and falls back to POSTs.
/// It runs on the loop of its sockets. Messages are sent at the end of the event loop iteration
/// that encoded them, and never wait for a timer.
public actor PeerTransport {
  /// Small requests that may wait for one member.
  static let queuedRequestsMax = 1 << 16

  private nonisolated let executor: EventLoop
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  private nonisolated let inbox: Inbox<PeerInput>
  private let hub: PeerHub

  public init(
    configuration: PeerConfiguration, host: any PeerHost, metrics: PeerMetrics, log: EtcdLogger,
    loop: EventLoop
  ) {
    let inbox = Inbox<PeerInput>(name: "peers")
    self.inbox = inbox
    executor = loop
    hub = PeerHub(
      configuration: configuration, host: host, metrics: metrics, log: log, loop: loop
    ) { inbox.send($0) }
  }

  /// Opens the listeners and begins to act on commands. Loop thread only; call once.
  ///
  /// - Returns: the ports in use, in the order of the listen addresses.
  /// - Throws: ``ListenError``; then nothing is open.
  @discardableResult
  public nonisolated func start() throws(ListenError) -> [UInt16] {
    let result = assumeIsolated { transport -> Result<[UInt16], ListenError> in
      do throws(ListenError) { return .success(try transport.hub.open()) } catch {
        return .failure(error)
      }
    }
    let ports = try result.get()
    inbox.connect(to: self, on: executor) { $0.receive(&$1) }
    return ports
  }

  /// Submits a command from any thread. From the loop thread, it runs before the iteration ends.
  public nonisolated func submit(_ command: PeerCommand) {
    inbox.send(.command(command))
  }

  /// Posts something small to a member's peer port. Any thread.
  ///
  /// - Parameters:
  ///   - isFrequent: the request uses a larger pool of connections, where it delays no others.
  ///   - completion: called exactly once, on the loop, or before this returns if too much waits.
  public nonisolated func post(
    to member: MemberID, path: String, body: Bytes, contentType: String,
    headers: [HTTPField] = [], isFrequent: Bool = false,
    completion: @escaping PeerQuestion.Completion
  ) {
    let question = PeerQuestion(
      path: path, headers: [HTTPField("Content-Type", contentType)] + headers, body: body,
      isFrequent: isFrequent, completion: completion)
    guard !inbox.isBacklogged else { return completion(.failure(.overloaded)) }
    submit(.post(to: member, question))
  }

  /// Answers a ``PeerRequest``, once. Any thread. Answers to vanished clients are dropped.
  ///
  /// - Parameter headers: without framing fields; `Content-Length` is added.
  public nonisolated func respond(
    id: UInt64, status: Int, headers: [HTTPField], body: Bytes
  ) {
    inbox.send(.respond(id: id, status: status, headers: headers, body: body))
  }

  private func receive(_ batch: inout ContiguousArray<PeerInput>) {
    for input in batch { hub.handle(input) }
  }
}
