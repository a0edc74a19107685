import Foundation
import Synchronization
import Testing

@testable import ApusActors

@Suite struct NameTests {
  /// The first name's server is silent, for two that ask; the second name's is not.
  @Test func questionsDoNotWaitForEachOther() {
    let asked = Mutex<[String]>([])
    let silence = DispatchSemaphore(value: 0)
    let answers = DispatchSemaphore(value: 0)
    let lookups = SharedLookups(name: "test", failure: "") { name in
      asked.withLock { $0.append(name) }
      if name.hasPrefix("silent") { silence.wait() }
      return "address of \(name)"
    }
    let found = Mutex<[String]>([])
    let names = ["silent 1", "silent 2", "silent 3", "silent 4", "silent 5", "silent 1", "quick"]
    for name in names {
      lookups.ask(name) { answer in
        found.withLock { $0.append(answer) }
        answers.signal()
      }
    }
    #expect(answers.wait(timeout: .now() + 10) == .success)
    #expect(found.withLock { $0 } == ["address of quick"])
    for _ in 0..<5 { silence.signal() }
    for _ in 0..<6 { #expect(answers.wait(timeout: .now() + 10) == .success) }
    #expect(found.withLock { $0.filter { $0 == "address of silent 1" }.count } == 2)
    #expect(asked.withLock { $0.count } == 6)
  }

  @Test func familiesAreTriedInTurns() {
    let texts = ["fd00::1", "fd00::2", "fd00::3", "10.0.0.1", "10.0.0.2"]
    let addresses = texts.compactMap { SocketAddress(ip: $0, port: 1) }
    #expect(
      Connector.inTurns(addresses).map(\.host)
        == ["fd00::1", "10.0.0.1", "fd00::2", "10.0.0.2", "fd00::3"])
    #expect(Connector.inTurns([]).isEmpty)
  }

  @Test func theFileOfHosts() throws {
    let path = NSTemporaryDirectory() + "hosts-\(UInt32.random(in: 0 ... .max))"
    defer { unlink(path) }
    let text = """
      # 10.9.0.1 commented.test
      10.9.0.1 front.test  a # b
      10.9.0.1\tM1.test
      fd00:0::1 m1.test.
      10.9.0.2
      """
    try Data(text.utf8).write(to: URL(fileURLWithPath: path))
    let file = HostsFile(path: path)
    #expect(file.names(of: "10.9.0.1") == ["front.test", "a", "M1.test"])
    #expect(file.names(of: "fd00::1") == ["m1.test."])
    #expect(file.names(of: "10.9.0.2").isEmpty)
    #expect(file.addresses(of: "m1.test.") == ["10.9.0.1", "fd00::1"])
    #expect(file.addresses(of: "commented.test").isEmpty)
    #expect(HostsFile(path: "/nonexistent").names(of: "10.9.0.1").isEmpty)
  }

  @Test func namesOfAnAddressInDNS() {
    #expect(SocketAddress(ip: "10.9.0.1", port: 0)?.reverseName == "1.0.9.10.in-addr.arpa.")
    #expect(
      SocketAddress(ip: "fd00::1a", port: 0)?.reverseName
        == "a.1." + String(repeating: "0.", count: 26) + "0.0.d.f.ip6.arpa.")
    let message: [UInt8] =
      [0, 7, 0x81, 0x80, 0, 1, 0, 2, 0, 0, 0, 0] + [1, 49, 0, 0, 12, 0, 1]
      + [0xC0, 12, 0, 12, 0, 1, 0, 0, 0, 60, 0, 3, 1, 97, 0]
      + [0xC0, 12, 0, 12, 0, 1, 0, 0, 0, 60, 0, 5, 1, 98, 1, 99, 0]
    #expect(BlockingResolver.pointers(in: message[...]) == ["a", "b.c"])
    #expect(BlockingResolver.pointers(in: message.dropLast()).isEmpty)
  }
}
