/// How much of a connection is read in a turn of the loop: about as many messages for all, however long they are.
///
/// What is more waits in the kernel and in the client, and holds up no other connection.
struct ReadPace {
  static let messagesPerTurn = 128
  private static let bytesMin = 4 << 10

  private(set) var bytesPerTurn = 16 << 10
  private var messageCount = 0

  mutating func countMessage() { messageCount += 1 }

  /// The messages counted since the last call were completed by these bytes. The next are taken to be as long.
  mutating func received(byteCount: Int) {
    let fitting = byteCount * Self.messagesPerTurn / max(1, messageCount)
    // A part of a message, or a frame of the protocol's own, does not show that messages are short.
    bytesPerTurn = max(fitting, messageCount == 0 ? bytesPerTurn : Self.bytesMin)
    messageCount = 0
  }
}
