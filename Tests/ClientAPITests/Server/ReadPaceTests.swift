import Testing

@testable import ClientAPI

struct ReadPaceTests {
  private func receive(_ byteCount: Int, messages: Int, _ pace: inout ReadPace) -> Int {
    for _ in 0..<messages { pace.countMessage() }
    pace.received(byteCount: byteCount)
    return pace.bytesPerTurn
  }

  @Test func followsTheLengthOfMessages() {
    var pace = ReadPace()
    #expect(receive(15_000, messages: 300, &pace) == 50 * 128)
    // A long value begins, and a WINDOW_UPDATE comes alone.
    #expect(receive(6400, messages: 0, &pace) == 6400 * 128)
    #expect(receive(13, messages: 0, &pace) == 6400 * 128)
    #expect(receive(300, messages: 1, &pace) == 300 * 128)
    #expect(receive(500, messages: 100, &pace) == 4096)
  }
}
