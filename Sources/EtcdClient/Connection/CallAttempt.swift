// One attempt of a call: login, choice of a connection, request.

import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
package import SwiftProtobuf

/// An encoded request and the rules for sending it.
struct CallRequest: Sendable {
  let method: EtcdMethod
  var payload: [UInt8]
  /// The only member that may receive the request; nil for any.
  var endpoint: Endpoint?
  var deadline: Instant?
  /// How long an attempt may wait for its connection, in a call without a deadline.
  var connectionWait: Duration?
  var requiresLeader = false
  /// Applying the request twice is harmless.
  var isSafe: Bool
  /// Only the deadline limits the retries.
  var isPersistent = false
  /// Every attempt sends this span's context.
  var span: CallSpan?

  init(_ method: EtcdMethod, _ payload: [UInt8]) {
    self.method = method
    self.payload = payload
    isSafe = method.isSafe
  }
}

extension HTTPField {
  /// Makes a member without a leader refuse the call.
  static let requiresLeader = HTTPField("hasleader", "true")
}

extension Message {
  /// The encoding of a request that the client builds itself. Encoding a proto3 message fails only
  /// beyond 2 GiB.
  package var payload: [UInt8] { (try? serializedBytes()) ?? [] }
}

extension Etcdserverpb_RangeRequest {
  /// The cheapest linearizable read.
  init(counting key: Data) {
    self.init()
    self.key = key
    countOnly = true
  }
}

/// One attempt of a call. It waits for a token, then for a connection, and then sends the request.
/// Loop thread only, checked; hence the unchecked conformance.
final class CallAttempt: @unchecked Sendable {
  private(set) var request: CallRequest
  /// The member to use only if no other is equally healthy.
  let avoided: MemberLink?
  /// The member that received the request; nil while the attempt waits.
  private(set) var member: MemberLink?
  /// The token that was sent.
  private(set) var token: String?
  private(set) var isEnded = false
  /// See ``EtcdClientError/details``.
  private(set) var details: String?
  private let pool: ChannelPool
  private let isMovable: Bool
  private var call: TransportCall?
  private var onMessage: ((UnsafeRawBufferPointer) -> Void)?
  private var onEnd: ((GRPCStatus) -> Void)?

  /// - Parameters:
  ///   - isMovable: whether the attempt may end with the status `moved` if its member fails.
  ///   - onEnd: called once, unless the attempt is cancelled, and never from within `start`.
  init(
    _ request: CallRequest, pool: ChannelPool, avoiding avoided: MemberLink?, isMovable: Bool,
    onMessage: @escaping (UnsafeRawBufferPointer) -> Void, onEnd: @escaping (GRPCStatus) -> Void
  ) {
    self.request = request
    self.pool = pool
    self.avoided = avoided
    self.isMovable = isMovable && request.endpoint == nil
    self.onMessage = onMessage
    self.onEnd = onEnd
  }

  func start() {
    if request.method != .authenticate, pool.tokens.needsLogin {
      pool.tokens.logIn(for: self, with: pool)
    } else {
      pool.dispatch(self)
    }
  }

  /// Sends the request. The pool calls this when it has chosen a connection.
  func send(on transport: Transport, to member: MemberLink) {
    self.member = member
    var fields: [HTTPField] = request.requiresLeader ? [.requiresLeader] : []
    if request.method != .authenticate {
      token = pool.tokens.token
      fields += pool.tokens.fields
    }
    if let span = request.span { fields += span.fields }
    if let deadline = request.deadline {
      let remaining = max(deadline - Instant.now, .nanoseconds(1))
      fields.append(
        HTTPField("grpc-timeout", GRPCTimeout.format(nanoseconds: remaining.nanoseconds)))
    }
    let call = transport.startCall(
      request.method, kind: request.method.isStream ? .stream : .unary, metadata: fields)
    self.call = call
    call.isMovable = isMovable
    call.onMessage = onMessage
    call.onEnd = { self.end($0) }
    call.send(request.payload)
    if request.method != .watch { call.halfClose() }
  }

  /// Sends a further message. It is dropped while the attempt waits.
  func send(_ message: [UInt8]) { call?.send(message) }

  /// Keeps the attempt at its member, whatever the member's health.
  func pin() { call?.isMovable = false }

  /// Makes the server wait once its flow control window is used up.
  func pause() { call?.pause() }

  func resume() { call?.resume() }

  /// Ends the attempt and reports `status`.
  func end(_ status: GRPCStatus) {
    let onEnd = self.onEnd
    details = call?.details
    cancel()
    onEnd?(status)
  }

  /// Ends the attempt without a report. Idempotent.
  func cancel() {
    pool.loop.preconditionOnLoop()
    isEnded = true
    onMessage = nil
    onEnd = nil
    // An ended attempt may stay in a queue for a while.
    request.payload = []
    call.take()?.cancel()
  }
}
