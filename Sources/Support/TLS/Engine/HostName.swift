import ApusActors
import CApusOpenSSL

/// Whom a certificate was made out for, by the rules of Go's x509 package.
public enum HostName {
  /// The usual text of an IP address; nil for a name.
  public static func address(_ host: String) -> String? {
    guard let octets = a2i_IPADDRESS(host) else { return nil }
    defer { ASN1_OCTET_STRING_free(octets) }
    return ipText(octets)
  }

  /// - Parameter pattern: a name, or `*.` and a domain, which may have a single label. Final dots do
  ///   not count.
  static func matches(_ name: String, _ pattern: String) -> Bool {
    let name = labels(name)
    let pattern = labels(pattern)
    guard name.count == pattern.count, !name.contains("") else { return false }
    return pattern[0] == "*" ? name.dropFirst() == pattern.dropFirst() : name == pattern
  }

  private static func labels(_ name: String) -> [Substring] {
    withoutFinalDot(name).lowercased().split(separator: ".", omittingEmptySubsequences: false)
  }
}
