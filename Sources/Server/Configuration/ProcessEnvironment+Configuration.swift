public import ApusBase
import Glibc

extension ProcessEnvironment {
  /// A configuration file's text.
  public static func readFile(_ path: String) throws -> String {
    guard let text = TextFile.decode(try readBytes(path)) else {
      throw ConfigurationError("\(path): \(TextFile.wrongEncoding)")
    }
    return text
  }

  public static func readBytes(_ path: String) throws -> Bytes {
    do { return try WholeFile.read(path) } catch { throw ConfigurationError(error.description) }
  }

  /// The address of the default route: what is advertised when a member listens on all addresses.
  public static var defaultHost: String? {
    // A datagram socket is given an address by `connect`; nothing is sent.
    let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue), 0)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var target = sockaddr_in()
    target.sin_family = sa_family_t(AF_INET)
    target.sin_port = UInt16(9).bigEndian
    target.sin_addr.s_addr = UInt32(0xC000_0201).bigEndian
    let size = socklen_t(MemoryLayout<sockaddr_in>.size)
    let connected = withUnsafePointer(to: &target) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, size) }
    }
    guard connected == 0 else { return nil }
    var local = sockaddr_in()
    var length = size
    let named = withUnsafeMutablePointer(to: &local) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(descriptor, $0, &length) }
    }
    guard named == 0, local.sin_addr.s_addr != 0 else { return nil }
    var text = [CChar](repeating: 0, count: Int(INET_ADDRSTRLEN))
    guard inet_ntop(AF_INET, &local.sin_addr, &text, socklen_t(INET_ADDRSTRLEN)) != nil else {
      return nil
    }
    return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
  }
}
