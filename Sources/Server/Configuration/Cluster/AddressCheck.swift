/// Finds members that get into each other's way, or cannot be reached by the address that they name.
struct AddressCheck {
  private let members: [MemberPlan]
  private(set) var problems: [ClusterFileProblem] = []

  init(_ members: [MemberPlan]) {
    self.members = members
    var taken: [(url: EtcdURL, what: String, line: Int)] = []
    for member in members {
      let own = [
        (member.clientURL, MemberKey.clientURL.rawValue, member.clientURLLine),
        (member.peerURL, MemberKey.peerURL.rawValue, member.peerURLLine),
      ]
      for (url, key, line) in own {
        if let other = taken.first(where: { Self.collide($0.url, url) }) {
          let instead = EtcdURL(
            scheme: url.scheme, host: url.host, port: freePort(after: url.port))
          let text = "port \(url.port) is already used by \(other.what) in line \(other.line)"
          problems.append(ClusterFileProblem(line, text, instead: "\(key): \(instead)"))
        }
        if url.isWildcard {
          let name = key == MemberKey.clientURL.rawValue ? "clients" : "the other members"
          problems.append(
            ClusterFileProblem(
              line, "\(url.host) is a wildcard address, but it is advertised to \(name)",
              instead: "\(key): \(url.scheme.rawValue)://127.0.0.1:\(url.port)", severity: .warning)
          )
        }
        taken.append((url, "\(key) of \(member.name)", line))
      }
    }
  }

  private static func collide(_ a: EtcdURL, _ b: EtcdURL) -> Bool {
    func canonical(_ host: String) -> String { host == "localhost" ? "127.0.0.1" : host }
    guard a.port == b.port else { return false }
    return canonical(a.host) == canonical(b.host) || a.isWildcard || b.isWildcard
  }

  private func freePort(after port: UInt16) -> UInt16 {
    let used = members.flatMap { [$0.clientURL.port, $0.peerURL.port] }
    return (1...200).lazy.map { port &+ UInt16($0) * 10 }
      .first { $0 > 1024 && !used.contains($0) } ?? port
  }
}
