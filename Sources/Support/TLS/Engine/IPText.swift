import CApusOpenSSL
import Glibc

/// The text of an IPv4 or IPv6 address; empty if the bytes are none.
func ipText(_ octets: UnsafePointer<ASN1_STRING>?) -> String {
  let count = Int(ASN1_STRING_length(octets))
  let family = count == 4 ? AF_INET : AF_INET6
  guard count == 4 || count == 16, let base = ASN1_STRING_get0_data(octets) else { return "" }
  return withUnsafeTemporaryAllocation(of: CChar.self, capacity: Int(INET6_ADDRSTRLEN)) { text in
    guard let start = text.baseAddress,
      inet_ntop(family, base, start, socklen_t(text.count)) != nil
    else { return "" }
    let address = String(cString: start)
    // An IPv4 address in the clothes of IPv6 is the same address.
    let isMapped = address.hasPrefix("::ffff:") && address.contains(".")
    return isMapped ? String(address.dropFirst(7)) : address
  }
}

/// The host of `host:port` or `[v6]:port`; the text itself if it has no port.
public func hostOfAddress(_ address: String) -> String {
  guard let colon = address.lastIndex(of: ":") else { return address }
  let host = address[..<colon]
  return String(host.hasPrefix("[") ? host.dropFirst().dropLast() : host)
}
