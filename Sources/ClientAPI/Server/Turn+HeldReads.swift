import Base
import HTTP
import Observability
import StoreActor

/// Reads of one connection that wait until it has taken the answers to earlier ones.
///
/// An answer is in memory from the store's making it to its last byte's leaving. Without a bound, a client that asks
/// faster than it reads would use up the member's.
struct HeldReads {
  /// Reads of one key that a connection has between their arrival and the end of their answers. With 256, one that
  /// keeps 1,024 in flight gets a fifth fewer.
  fileprivate static let underWayMax = 1024
  /// Of other reads, whose answers are longer as a rule.
  fileprivate static let rangeWeight = 4
  /// What a call takes beside its request.
  private static let bytesPerCall = 1 << 10

  struct Read {
    let read: StoreRead
    let freshness: Freshness
    let call: Call
    fileprivate let bytes: Int

    init(_ read: StoreRead, _ freshness: Freshness, of call: Call) {
      self.read = read
      self.freshness = freshness
      self.call = call
      bytes = call.requestBytes + HeldReads.bytesPerCall
    }
  }

  private var line = FirstInFirstOut<Read>()
  private(set) var bytes = 0

  var isEmpty: Bool { bytes == 0 }

  mutating func append(_ read: Read) {
    line.append(read)
    bytes += read.bytes
  }

  mutating func popFirst() -> Read? {
    guard let read = line.popFirst() else { return nil }
    bytes -= read.bytes
    return read
  }
}

extension ClientConnection {
  fileprivate var hasRoomForRead: Bool { session?.weightOfCalls ?? 0 < HeldReads.underWayMax }
}

extension Turn {
  /// Sends a client's read on, or has it wait for its turn.
  func admit(_ read: StoreRead, _ freshness: Freshness, of call: Call) {
    guard let connection = call.connection,
      !connection.heldReads.isEmpty || !connection.hasRoomForRead
    else {
      return send(read, freshness, of: call)
    }
    guard connection.heldReads.bytes < settings.clientQueueBytes else {
      _ = waiting.take(read.id)
      metrics.clients.countRefusedRead(of: call.clientName(read.caller ?? .anonymous))
      return call.refuseFullQueue(of: "reads")
    }
    connection.heldReads.append(HeldReads.Read(read, freshness, of: call))
  }

  private func send(_ read: StoreRead, _ freshness: Freshness, of call: Call) {
    call.rpc.add(weight: read.isBrief ? 1 : HeldReads.rangeWeight)
    send(read, freshness)
  }

  /// Sends on as many as there is room for.
  func admitHeldReads(of connection: ClientConnection) {
    var (count, last): (Int, HeldReads.Read?) = (0, nil)
    while connection.hasRoomForRead, let held = connection.heldReads.popFirst() {
      (count, last) = (count + 1, held)
      if held.call.isOver {
        _ = waiting.take(held.read.id)
      } else {
        send(held.read, held.freshness, of: held.call)
      }
    }
    guard let last else { return }
    metrics.clients.countHeldReads(count, of: last.call.clientName(last.read.caller ?? .anonymous))
  }
}
