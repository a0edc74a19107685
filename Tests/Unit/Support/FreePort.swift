import Glibc
import Synchronization

/// Below the ports that the kernel gives out, which any connection could take while their server is
/// down, and above those of the tests with real processes.
private let ports = 30_000..<32_000
private let portsGiven = Atomic(Int(getpid()) * 331)

/// A TCP port that nobody listens on, and that no other test of this process has got.
public func freePort() -> UInt16 {
  for _ in ports {
    let port = UInt16(
      ports.lowerBound + portsGiven.add(1, ordering: .relaxed).newValue % ports.count)
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    var address = sockaddr_in()
    (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), port.bigEndian)
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    let result = withUnsafeBytes(of: address) {
      bind(descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    if result == 0 { return port }
  }
  fatalError("no port of \(ports) is free")
}
