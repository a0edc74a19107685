import ApusActors
import Testing

@testable import ApusConfiguration

@Test(arguments: [
  (["http://0.0.0.0:1", "http://[::]:1"], [0]),
  (["http://localhost:1", "http://127.0.0.1:1"], [0]),
  (["http://127.0.0.1:1", "http://[::1]:1", "http://0.0.0.0:1"], [2]),
  (["http://127.0.0.1:1", "https://127.0.0.1:1"], [0]),
  (["http://0.0.0.0:1", "http://127.0.0.1:2"], [0, 1]),
  (["https://0.0.0.0:1", "http://127.0.0.1:1"], [0, 1]),
  (["http://0.0.0.0:1", "https://[::]:1"], [0, 1]),
])
func overlappingURLsShareASocketIfTheirSchemesAgree(texts: [String], bound: [Int]) throws {
  let urls = try texts.map { try EtcdURL($0) }
  #expect(urls.listenAddresses == bound.map { urls[$0].listenAddress })
}
