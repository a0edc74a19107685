#if canImport(Glibc)
  import Glibc
#endif

/// Whether a host is an address, without asking a resolver.
public enum IPLiteral {
  public enum Scope: Sendable { case unspecified, loopback, external }

  static func isValid(_ host: String) -> Bool { scope(of: host) != nil }

  /// Nil if the host is not an IP address.
  public static func scope(of host: String) -> Scope? {
    var bytes = [UInt8](repeating: 0, count: 16)
    if inet_pton(AF_INET, host, &bytes) == 1 { return scope(ofVersion4: bytes[..<4]) }
    // A zone (`fe80::1%eth0`) is part of the text but not of the address.
    guard inet_pton(AF_INET6, String(host.prefix { $0 != "%" }), &bytes) == 1 else { return nil }
    let significant = bytes.drop { $0 == 0 }
    if significant.count == 6, significant.starts(with: [0xff, 0xff]) {
      return scope(ofVersion4: significant.suffix(4))
    }
    return significant.isEmpty ? .unspecified : significant == [1] ? .loopback : .external
  }

  private static func scope(ofVersion4 bytes: ArraySlice<UInt8>) -> Scope {
    bytes == [0, 0, 0, 0] ? .unspecified : bytes.first == 127 ? .loopback : .external
  }
}
