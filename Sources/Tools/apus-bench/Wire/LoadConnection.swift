// One connection with a fixed number of calls in flight, at as little cost as possible.

import ApusActors
import ApusBase
import EtcdClient

/// What a connection tells its owner. Called on the loop.
protocol LoadConnectionOwner: AnyObject {
  /// A unary call is over. `code` is its gRPC status; -1 if the connection broke.
  func callEnded(
    _ connection: LoadConnection, slot: Int, code: Int, message: String, now: Instant)
  func watchReceived(_ connection: LoadConnection, stream: Int, _ message: UnsafeRawBufferPointer)
  func watchEnded(_ connection: LoadConnection, stream: Int, code: Int, message: String)
  /// The connection is usable, or is gone for the reason given.
  func connectionReady(_ connection: LoadConnection)
  func connectionLost(_ connection: LoadConnection, reason: String)
}

/// A connection of the generator: a socket and a session of EtcdClient's, without the client's objects and tasks for each
/// call. Loop thread only, as its loop checks; hence the unchecked conformance.
final class LoadConnection: @unchecked Sendable {
  /// A place for one call at a time.
  struct Slot {
    var method = Method.put
    /// When the call was due.
    var start = Instant.zero
  }

  let server: LoadServer
  let index: Int
  private(set) var slots: [Slot]
  /// It takes calls.
  var isOpen: Bool { session?.acceptsCalls ?? false }
  private(set) var now = Instant.zero
  /// Bytes of messages so far.
  var receivedBytes: Int { earlierBytes + (session?.receivedBytes ?? 0) }
  private var earlierBytes = 0
  private unowned let owner: any LoadConnectionOwner
  private let loop: EventLoop
  private let onDirty: (LoadConnection) -> Void

  // Anew with each connection to the server.
  private var stream: StreamConnection?
  private var session: CallSession?
  private var isLost = false

  /// - Parameter onDirty: called once when there is something to flush.
  init(
    server: LoadServer, index: Int, slots: Int, loop: EventLoop, owner: any LoadConnectionOwner,
    onDirty: @escaping (LoadConnection) -> Void
  ) {
    self.server = server
    self.index = index
    self.slots = Array(repeating: Slot(), count: slots)
    self.loop = loop
    self.owner = owner
    self.onDirty = onDirty
  }

  // MARK: Life

  func connect(timeout: Duration) {
    loop.preconditionOnLoop()
    Connector.connect(
      to: server.endpoint.address, timeout: timeout, loop: loop,
      security: server.security
    ) { [self] result in
      switch result {
      case .success(let stream): begin(stream)
      case .failure(let error): owner.connectionLost(self, reason: "\(error)")
      }
    }
  }

  private func begin(_ stream: StreamConnection) {
    self.stream = stream
    earlierBytes = receivedBytes
    session = CallSession(server.session, owner: self, reserved: slots.count)
    isLost = false
    stream.onWritable = { [unowned self] in flush() }
    stream.startReading(
      onBytes: { [unowned self] in receive($0) },
      onEnd: { [unowned self] in lose(Self.reason($0)) })
    onDirty(self)
    owner.connectionReady(self)
  }

  /// Without the addresses in front, so that what happened to many connections is counted as one.
  private static func reason(_ error: StreamError?) -> String {
    guard let error else { return "the server closed the connection" }
    return error.description.split(separator: ": ", maxSplits: 1).last.map(String.init) ?? ""
  }

  func close() {
    loop.preconditionOnLoop()
    stream?.close()
    stream = nil
  }

  private func lose(_ reason: String) {
    guard stream != nil else { return }
    close()
    now = Instant.now
    isLost = true
    session?.close(reason)
    owner.connectionLost(self, reason: reason)
  }

  // MARK: Calls

  /// Sends a request. The slot must be free and the connection open.
  ///
  /// - Parameter request: gets a buffer to write the next one into.
  func start(slot: Int, method: Method, request: inout [UInt8], due: Instant) {
    slots[slot] = Slot(method: method, start: due)
    session?.begin(at: slot, method.call, &request)
  }

  /// Opens a watch stream that sends these requests and stays open.
  func openWatch(_ requests: FramedMessages) {
    guard let session else { return }
    session.send(requests, on: session.begin(.watch, []))
  }

  // MARK: Bytes

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    guard stream != nil, let session else { return }
    now = Instant.now
    if !session.receive(bytes) { lose(session.endReason ?? "") }
  }

  /// Writes out what there is to send. Called at the end of a turn.
  func flush() {
    loop.preconditionOnLoop()
    guard let stream, let session, stream.isWritable else { return }
    var output: [UInt8] = []
    swap(&output, &server.output)
    defer { swap(&output, &server.output) }
    repeat {
      output.removeAll(keepingCapacity: true)
      session.appendOutput(to: &output)
      if !output.isEmpty { output.withUnsafeBytes { stream.write($0) } }
      // A stream that is full asks for the rest itself.
    } while output.count >= CallSession.writeBytes && stream.isWritable
  }
}

extension LoadConnection: CallSessionOwner {
  func session(received message: UnsafeRawBufferPointer, for call: Int) {
    owner.watchReceived(self, stream: call - slots.count, message)
  }

  func session(ended call: Int, code: Int, message: String) {
    let code = isLost ? -1 : code
    guard call < slots.count else {
      return owner.watchEnded(self, stream: call - slots.count, code: code, message: message)
    }
    owner.callEnded(self, slot: call, code: code, message: message, now: now)
  }

  func sessionHasOutput() { onDirty(self) }
}
