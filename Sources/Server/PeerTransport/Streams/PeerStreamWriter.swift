import ApusActors
import ApusBase
import ApusScheduling
import ApusTLS
import RaftActor

/// The outgoing half of a connection between members: a stream that the other member has opened and
/// this one writes.
///
/// The messages of one event loop iteration become one chunk of an endless HTTP response, which is
/// written at the end of the iteration.
final class PeerStreamWriter {
  enum Outcome { case sent, detached, dropped }

  /// A third of the time after which etcd takes a silent stream for dead.
  static let heartbeatInterval: Duration = .milliseconds(1666)
  /// Eight digits and a line break in front of each chunk.
  private static let chunkHeadBytes = 10
  private static let emptyChunkHead = Bytes("00000000\r\n".utf8)
  private static let keptBytesMax = 1 << 20

  let kind: PeerStreamKind
  private let queueBytesMax: Int
  private let timeout: Duration
  private(set) var connection: StreamConnection?
  private var encoder = MsgAppV2Encoder()
  // Exclusivity checks are off, because every loop iteration accesses `chunk`. This is safe because
  // a connection never reports an error from within a write.
  /// The chunk being built: space for its header, followed by frames.
  @exclusivity(unchecked) private var chunk: Bytes = []
  /// The connection's unsent bytes when the chunk was started.
  private var queuedBytes = 0
  private var writtenBytes = 0
  private var heartbeatDue: Instant = .zero
  private var progress: (acknowledged: Int, at: Instant) = (0, .zero)

  init(kind: PeerStreamKind, configuration: PeerConfiguration) {
    self.kind = kind
    queueBytesMax = configuration.streamQueueBytesMax
    timeout = configuration.streamTimeout
  }

  var isAttached: Bool { connection != nil }
  var isDirty: Bool { !chunk.isEmpty }
  var isCongested: Bool { connection?.queuedBytes ?? 0 > Limits.socketBytesMax }
  /// Whether the next flush can leave it congested. This is cheaper to find out.
  var mayCongest: Bool { isDirty && queuedBytes + chunk.count > Limits.socketBytesMax }

  /// Takes over a connection whose response head has been written; an earlier one is closed.
  func attach(_ connection: StreamConnection, now: Instant) {
    self.connection?.close()
    self.connection = connection
    connection.keepTLSBuffers()
    encoder = MsgAppV2Encoder()
    chunk.removeAll(keepingCapacity: true)
    writtenBytes = 0
    heartbeatDue = now + Self.heartbeatInterval
    progress = (0, now)
  }

  /// Forgets the connection, which has ended or is closed here.
  func detach() {
    connection?.close()
    connection = nil
    chunk.removeAll(keepingCapacity: false)
  }

  /// Encodes a message, to be written at the end of this event loop iteration.
  func send(_ message: Message) -> Outcome {
    guard connection != nil else { return .detached }
    beginChunk()
    guard queuedBytes + chunk.count < queueBytesMax else {
      // Reset the encoder, so that the next append is not encoded as a continuation across the gap.
      encoder = MsgAppV2Encoder()
      return .dropped
    }
    switch kind {
    case .message: MessageStreamEncoder.append(message, to: &chunk)
    case .msgapp: encoder.append(message, to: &chunk)
    }
    return .sent
  }

  private func beginChunk() {
    guard chunk.isEmpty, let connection else { return }
    queuedBytes = connection.queuedBytes
    chunk += Self.emptyChunkHead
  }

  /// Writes the chunk.
  /// - Returns: its bytes, 0 if there was nothing to write.
  func flush() -> Int {
    let payload = chunk.count - Self.chunkHeadBytes
    defer { chunk.removeAll(keepingCapacity: chunk.capacity <= Self.keptBytesMax) }
    guard payload > 0, let connection else { return 0 }
    Self.writeChunkHead(payload, to: &chunk)
    chunk.append(13)
    chunk.append(10)
    writtenBytes += chunk.count
    chunk.withUnsafeBytes { connection.write($0) }
    return payload
  }

  /// Hexadecimal with leading zeros, so that the head can be filled in afterwards.
  private static func writeChunkHead(_ count: Int, to chunk: inout Bytes) {
    precondition(count <= UInt32.max, "a chunk's length has eight digits")
    for place in 0..<8 {
      let digit = UInt8(truncatingIfNeeded: count >> (28 - 4 * place)) & 15
      chunk[place] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10
    }
  }

  /// Keeps the stream alive.
  /// - Returns: false if the other end has taken nothing for too long.
  func tick(now: Instant) -> Bool {
    guard let connection else { return true }
    let queued = connection.queuedBytes
    let acknowledged = writtenBytes - queued
    if queued == 0 || acknowledged != progress.acknowledged {
      progress = (acknowledged, now)
    } else if now >= progress.at + timeout {
      return false
    }
    if now >= heartbeatDue {
      heartbeatDue = now + Self.heartbeatInterval
      beginChunk()
      switch kind {
      case .message: MessageStreamEncoder.appendLinkHeartbeat(to: &chunk)
      case .msgapp: encoder.appendLinkHeartbeat(to: &chunk)
      }
    }
    return true
  }
}
