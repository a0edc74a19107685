import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import StoreActor

/// Calls of one connection that read, and wait until it has taken the answers to earlier ones.
///
/// An answer is in memory from the store's making it to its last byte's leaving. Without a bound, a client that asks
/// faster than it reads would use up the member's.
struct HeldReads: ~Copyable {
  private var line = FirstInFirstOut<(call: Call, message: Bytes)>()
  private var memory: Permit

  init(budget: Budget) { memory = Permit(of: budget) }

  var count: Int { line.count }
  var bytes: Int { memory.bytes }
  var isEmpty: Bool { bytes == 0 }

  fileprivate mutating func append(_ call: Call, _ message: Bytes) {
    line.append((call, message))
    memory.resize(to: bytes + message.count + Limits.callOverheadBytes)
  }

  fileprivate mutating func popFirst() -> (call: Call, message: Bytes)? {
    guard let held = line.popFirst() else { return nil }
    memory.resize(to: bytes - held.message.count - Limits.callOverheadBytes)
    return held
  }
}

/// What an answer counts in its connection's ``ServerSettings/readWindow``.
enum AnswerWeight {
  static let value = 1
  static let list = 4

  static func of(_ range: RangeOperation) -> Int { range.rangeEnd.isEmpty ? value : list }

  static func of(_ delete: Etcdserverpb_DeleteRangeRequest) -> Int {
    !delete.prevKv ? 0 : delete.rangeEnd.isEmpty ? value : list
  }

  static func of(_ txn: Txn) -> Int { max(of(txn.success), of(txn.failure)) }

  private static func of(_ operations: [Txn.Operation]) -> Int {
    var sum = 0
    for operation in operations {
      switch operation {
      case .range(let range): sum += of(range)
      case .put(let put): sum += put.prevKv ? value : 0
      case .deleteRange(let delete): sum += of(delete)
      case .txn(let nested): sum += of(nested)
      case .empty: break
      }
    }
    return sum
  }
}

extension Turn {
  /// Whether a call may go on now. If not, its message is served again when its turn has come, or it has been refused.
  ///
  /// - Parameter weight: an ``AnswerWeight``.
  func admits(_ call: Call, _ message: UnsafeRawBufferPointer, weight: Int) -> Bool {
    guard weight > 0, let connection = call.connection else { return true }
    if call.wasHeld || connection.heldReads.isEmpty && hasRoomForRead(connection) {
      call.rpc.weigh(weight)
      return true
    }
    if hasRoomInQueue(holding: connection.heldReads.bytes) {
      call.wasHeld = true
      connection.heldReads.append(call, Bytes(message))
    } else {
      metrics.clients.countRefusedRead(of: clientName(of: call))
      call.refuseFullQueue(of: "reads")
    }
    return false
  }

  /// The same for a long page over HTTP/2, which is refused at once. HTTP/1.1 answers one after the other.
  func admits(_ exchange: HTTPExchange) -> Bool {
    guard let stream = exchange.stream, let connection = exchange.connection else { return true }
    guard hasRoomForRead(connection) else {
      exchange.respond(
        PageResponse(
          error: 429,
          "apus: too many responses are pending on this connection: send fewer concurrent "
            + "requests, or raise --read-window"
        ))
      return false
    }
    stream.weigh(AnswerWeight.list)
    return true
  }

  fileprivate func hasRoomForRead(_ connection: ClientConnection) -> Bool {
    connection.session?.weightOfCalls ?? 0 < settings.readWindow
  }
}

extension Services {
  /// Serves as many as there is room for.
  func serveHeldReads(of connection: ClientConnection) {
    var (count, last): (Int, Call?) = (0, nil)
    while turn.hasRoomForRead(connection), let (call, message) = connection.heldReads.popFirst() {
      (count, last) = (count + 1, call)
      if isStillWanted(call) { message.withUnsafeBytes { serve(call, $0) } }
    }
    if let last { turn.metrics.clients.countHeldReads(count, of: turn.clientName(of: last)) }
  }

  /// Takes out those whose client has given up, or whose deadline has passed.
  func pruneHeldReads(of connection: ClientConnection) {
    for _ in 0..<connection.heldReads.count {
      guard let (call, message) = connection.heldReads.popFirst() else { return }
      if isStillWanted(call) { connection.heldReads.append(call, message) }
    }
  }

  private func isStillWanted(_ call: Call) -> Bool {
    if call.deadline ?? .never <= turn.now { call.fail(.deadlineExceeded) }
    return !call.isOver
  }
}
