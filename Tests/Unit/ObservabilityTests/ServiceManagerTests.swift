import Glibc
import Testing

@testable import ApusObservability

@Suite struct ServiceManagerTests {
  @Test func onlySocketsAreTold() throws {
    #expect(ServiceManager(path: "") == nil)
    #expect(ServiceManager(path: "relative") == nil)
    #expect(ServiceManager(path: "/" + String(repeating: "x", count: 200)) == nil)
    let nobody = try #require(ServiceManager(path: "@apus-test-nobody-\(getpid())"))
    #expect(!nobody.notify("READY=1"))
  }
}
