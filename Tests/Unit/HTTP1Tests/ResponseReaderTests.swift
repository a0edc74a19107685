import ApusHTTP
import ApusHTTP1
import Testing

@Suite struct ResponseReaderTests {
  private var reader = HTTP1ResponseReader(bodyBytesMax: 4)

  private mutating func receive(_ text: String) -> HTTP1ResponseReader.Outcome? {
    Array(text.utf8).withUnsafeBytes { reader.receive($0) }
  }

  @Test mutating func responsesFollowEachOther() throws {
    #expect(receive("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nab") == nil)
    #expect(try receive("cd")?.get().body == Array("abcd".utf8))
    let second = try receive("HTTP/1.1 204 No Content\r\n\r\nnot HTTP")?.get()
    #expect(second?.head.status == 204 && second?.body == [])
  }

  @Test(arguments: [("", "ab"), ("Content-Length: 3\r\n", nil)])
  mutating func theEndCompletesOnlyABodyWithoutALength(header: String, body: String?) throws {
    #expect(receive("HTTP/1.1 200 OK\r\n\(header)\r\nab") == nil)
    #expect(try reader.receiveEnd()?.get().body == body.map { Array($0.utf8) })
  }

  @Test mutating func aLargeBodyFails() {
    let outcome = receive("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nabcde")
    #expect(throws: HTTP1ResponseReader.Failure.tooLarge) { try outcome?.get() }
  }

  @Test mutating func anotherProtocolFails() {
    let outcome = receive("SSH-2.0\r\n")
    #expect(throws: HTTP1ResponseReader.Failure.self) { try outcome?.get() }
  }
}
