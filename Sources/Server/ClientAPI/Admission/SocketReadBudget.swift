import ApusBase
import ApusScheduling

/// How much of a connection is read in a turn of the loop: about as many messages for all, however long they are,
/// and fewer of those that take long.
///
/// What is more waits in the kernel and in the client, and holds up no other connection.
struct SocketReadBudget {
  /// Shorter samples are ignored, because they mostly measure cache misses.
  private static let sampleMin: Duration = .microseconds(500)
  private static let bytesMin = 4 << 10
  private static let bytesMinWhenSlow = 512

  private(set) var bytesPerTurn = 16 << 10
  private var messageCount = 0
  /// What the last messages allow by the time that they took.
  private var bytesInTime = Int.max
  /// Since a message was last completed.
  private var spent: (bytes: Int, time: Duration) = (0, .zero)

  mutating func countMessage() { messageCount += 1 }

  /// The messages counted since the last call were completed by these bytes. The next are taken to be as long, and as slow.
  mutating func received(byteCount: Int, took: Duration) {
    spent = (spent.bytes + byteCount, spent.time + took)
    let fitting = byteCount * Limits.messagesPerTurn / max(1, messageCount)
    guard messageCount > 0 else {
      // A part of a message, or a frame of the protocol's own, shows neither that messages are short nor that they are quick.
      return bytesPerTurn = max(bytesPerTurn, min(fitting, max(bytesInTime, spent.bytes)))
    }
    bytesInTime = spent.time < Self.sampleMin ? .max : bytesWithinTurn
    bytesPerTurn = min(max(fitting, Self.bytesMin), bytesInTime)
    (messageCount, spent) = (0, (0, .zero))
  }

  private var bytesWithinTurn: Int {
    max(Int(Double(spent.bytes) * (Limits.readTimePerTurn / spent.time)), Self.bytesMinWhenSlow)
  }
}
