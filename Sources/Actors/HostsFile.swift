// The names and addresses of /etc/hosts.

import ApusBase

/// The parsed content of `/etc/hosts`. The C library is not sufficient, because it returns the
/// names of only one line for an address, and does not find a name with a trailing dot.
struct HostsFile {
  private let lines: [[Substring]]

  init(path: String = "/etc/hosts") {
    let bytes = (try? WholeFile.read(path)) ?? []
    lines = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline)
      .map { $0.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace) }
      .filter { $0.count > 1 }
  }

  func names(of ip: String) -> [String] {
    lines.filter { Self.canonical($0[0]) == ip }.flatMap { $0.dropFirst().map(String.init) }
  }

  /// Numeric addresses; the final dot of a name does not count.
  func addresses(of name: String) -> [String] {
    let wanted = withoutFinalDot(name).lowercased()
    return lines.filter { line in
      line.dropFirst().contains { withoutFinalDot(String($0)).lowercased() == wanted }
    }.compactMap { Self.canonical($0[0]) }
  }

  private static func canonical(_ address: Substring) -> String? {
    SocketAddress(ip: String(address), port: 0)?.host
  }
}

/// `m1.example.org` for `m1.example.org.`, which means the same host.
public func withoutFinalDot(_ name: String) -> String {
  name.hasSuffix(".") ? String(name.dropLast()) : name
}
