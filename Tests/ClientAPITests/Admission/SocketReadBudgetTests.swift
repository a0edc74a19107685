import Testing

@testable import ApusClientAPI

struct SocketReadBudgetTests {
  private func receive(
    _ byteCount: Int, messages: Int, took: Duration = .zero, _ pace: inout SocketReadBudget
  ) -> Int {
    for _ in 0..<messages { pace.countMessage() }
    pace.received(byteCount: byteCount, took: took)
    return pace.bytesPerTurn
  }

  @Test func followsTheLengthOfMessages() {
    var pace = SocketReadBudget()
    #expect(receive(15_000, messages: 300, &pace) == 50 * 128)
    // A long value begins, and a WINDOW_UPDATE comes alone.
    #expect(receive(6400, messages: 0, &pace) == 6400 * 128)
    #expect(receive(13, messages: 0, &pace) == 6400 * 128)
    #expect(receive(300, messages: 1, &pace) == 300 * 128)
    #expect(receive(500, messages: 100, &pace) == 4096)
  }

  @Test func fewerOfThoseThatTakeLong() {
    var pace = SocketReadBudget()
    #expect(receive(16_000, messages: 10, took: .milliseconds(16), &pace) == 2000)
    #expect(receive(2000, messages: 1, took: .seconds(1), &pace) == 512)
    // A long message makes room for itself.
    #expect([512, 512, 1024].map { receive($0, messages: 0, &pace) } == [512, 1024, 2048])
    #expect(receive(512, messages: 2, took: .microseconds(10), &pace) == 256 * 128)
  }
}
