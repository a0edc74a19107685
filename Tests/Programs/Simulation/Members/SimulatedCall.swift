import ApusBase
import ApusHTTP
import RaftActor
import Synchronization

/// One call of a simulated client, as the client sees it.
///
/// Belongs to the simulation's one thread.
final class SimulatedCall: LocalCallOwner, @unchecked Sendable {
  enum Purpose {
    case write(Command, InternalRequestEnvelope.Kind, Bytes)
    case range(from: Int, to: Int, asked: Int64, isLinearizable: Bool)
    case keepAlive(LeaseID)
    case watch(Int)
    /// Lock or Unlock.
    case lock
    case membershipChange
    /// A look at a member after the faults.
    case inspection
  }

  let purpose: Purpose
  let client: Int
  let operation: UInt64
  /// Commits that its answer may not lack.
  let commitAtInvocation: LogIndex
  let invokedAt: UInt64
  let node: MemberNode
  private let incarnation: Int
  private let outbox: MemberOutbox
  /// The server's end, once the call has reached it.
  var rpc: ServerCall?
  /// The ID that its write got on arrival. It is nil if the server held the request back.
  var writeID: UInt64?
  /// Under which the server has put it into the log.
  var request: UInt64?
  /// The deadline that the client sends, if it sends one.
  var deadline: UInt64?
  /// Its place among all requests, once its message has been sent.
  var arrival = 0
  var isCancelled = false
  /// Whether only the length of its request has been sent.
  var isUnsent = false
  var end: (status: GRPCStatus, at: UInt64)?
  /// Bytes that the client has not taken, as it tells the server.
  var queuedBytes = 0

  init(
    _ purpose: Purpose, client: Int, operation: UInt64, invokedAt: UInt64,
    commitAtInvocation: LogIndex, _ node: MemberNode
  ) {
    self.purpose = purpose
    self.client = client
    self.operation = operation
    self.commitAtInvocation = commitAtInvocation
    self.node = node
    self.invokedAt = invokedAt
    incarnation = node.incarnation
    outbox = node.outbox
  }

  /// Whether the process that it went to still runs.
  var isOpen: Bool { node.incarnation == incarnation && node.actors != nil }

  func call(_ call: ServerCall, sent message: [UInt8]) { outbox.add(.received(self, message)) }
  func call(_ call: ServerCall, finished status: GRPCStatus) { outbox.add(.ended(self, status)) }
  func callResumed(_ call: ServerCall) {}
}
