import ApusBase
import Glibc
import Testing

@testable import ApusBackup

@Suite struct StallTests {
  @Test func aSingleByteIsProgress() {
    let start = Instant.now
    var detector = StallDetector(timeout: .seconds(30), start: start)
    func hasStalled(_ count: Int, _ seconds: Int) -> Bool {
      detector.hasStalled(at: count, now: start + .seconds(seconds))
    }
    #expect((1...30).allSatisfy { !hasStalled($0 - 1, $0 * 20 - 1) && !hasStalled($0, $0 * 20) })
    #expect(!hasStalled(30, 629) && hasStalled(30, 630))
  }

  /// The kernel accepts the connection and the request, and nobody reads it.
  @Test func aSilentServerIsUnreachableAndNotCancelled() throws {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(listener) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isListening = withUnsafeMutablePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(listener, $0, size) == 0 && listen(listener, 1) == 0
          && getsockname(listener, $0, &size) == 0
      }
    }
    try #require(isListening)
    var request = HTTPRequest(method: "GET", url: "http://127.0.0.1:\(address.sin_port.bigEndian)")
    request.isLocal = true
    request.stallTimeout = .seconds(1)
    let transport = try CurlTransport(caFile: nil, cancellation: Cancellation())
    let error = try #require(targetError { _ = try transport.send(request) })
    #expect(error.kind == .unreachable && "\(error)" == "no data was sent or received for 1 s")
  }
}
