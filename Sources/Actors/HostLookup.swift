// Hosts as the system's resolver knows them.

import Glibc

extension BlockingResolver {
  /// Returns all addresses of a host. `AI_ADDRCONFIG` is not set, because getaddrinfo(3) would then
  /// hide some of them on a machine that has only a loopback address.
  static func addresses(of name: String) -> HostAddresses {
    if name.hasSuffix(".") {
      let known = HostsFile().addresses(of: name).compactMap { SocketAddress(ip: $0, port: 0) }
      if !known.isEmpty { return HostAddresses(addresses: known) }
    }
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let status = getaddrinfo(name, nil, &hints, &list)
    guard status == 0 else { return HostAddresses(status: status) }
    defer { freeaddrinfo(list) }
    var found = HostAddresses()
    var entry = list
    while let info = entry?.pointee {
      if let system = info.ai_addr,
        let address = SocketAddress(copying: system, length: Int(info.ai_addrlen), port: 0)
      {
        found.addresses.append(address)
      }
      entry = info.ai_next
    }
    return found
  }

  /// Returns all names of an address. Tries `/etc/hosts`, then DNS, then the system's other
  /// sources, which return only one name.
  static func names(of ip: String) -> [String] {
    let known = HostsFile().names(of: ip)
    if !known.isEmpty { return known }
    let found = pointers(of: ip)
    if !found.isEmpty { return found }
    guard let address = SocketAddress(ip: ip, port: 0) else { return [] }
    var name = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    let status = address.withSystemAddress {
      getnameinfo($0, $1, &name, socklen_t(name.count), nil, 0, NI_NAMEREQD)
    }
    return status == 0 ? [text(name)] : []
  }
}
