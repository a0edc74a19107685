import ApusBase
public import ApusConfiguration
public import ApusTLS

/// A member or a client that gets certificates.
public struct CertificateSubject: Sendable, Equatable {
  /// Every member's certificates also name these, for clients on its own host and for clusters on
  /// one machine, where connections between members come from 127.0.0.1.
  private static let loopback = ["localhost", "127.0.0.1", "::1"]
  /// `ub-common-name` in RFC 5280.
  private static let nameLengthMax = 64

  public let owner: CertificateFolder.Owner
  /// The common name, and the name of the folder.
  public let name: String
  /// The first one is the member's advertised host. Empty for a client.
  public let hosts: [String]

  public init(client name: String) throws(TLSError) {
    try Self.check(name: name)
    (owner, self.name, hosts) = (.client, name, [])
  }

  public init(member name: String, hosts: [String]) throws(TLSError) {
    var all: [String] = []
    for text in hosts + Self.loopback {
      let host = try Self.host(text)
      if !all.contains(host) { all.append(host) }
    }
    guard !all[0].hasPrefix("*") else {
      throw TLSError("the first host of \(name.goQuoted) must not be a wildcard, as peers dial it")
    }
    try Self.check(name: name)
    (owner, self.name, self.hosts) = (.member, name, all)
  }

  /// Parses words of the forms `HOST`, `NAME=HOST,HOST` and `NAME=HOST,NAME=HOST`.
  public static func members(_ words: [String]) throws(TLSError) -> [CertificateSubject] {
    var listed: [(name: String, hosts: [String])] = []
    for word in words.flatMap({ $0.split(whereSeparator: \.isWhitespace) }) {
      var isNamed = false
      for item in word.split(separator: ",").map(String.init) {
        if let sign = item.firstIndex(of: "=") {
          listed.append((String(item[..<sign]), [String(item[sign...].dropFirst())]))
          isNamed = true
        } else if isNamed {
          listed[listed.count - 1].hosts.append(item)
        } else {
          listed.append((try host(item), [item]))
        }
      }
    }
    return try listed.map { name, hosts throws(TLSError) in
      try CertificateSubject(member: name, hosts: hosts)
    }
  }

  private static func check(name: String) throws(TLSError) {
    let scalars = name.unicodeScalars
    let isPrintable = scalars.allSatisfy {
      ![.control, .format, .lineSeparator, .paragraphSeparator].contains(
        $0.properties.generalCategory)
    }
    guard (1...nameLengthMax).contains(scalars.count), isPrintable, scalars.first != ".",
      !scalars.contains(where: "/=,".unicodeScalars.contains)
    else {
      throw TLSError(
        "\(name.goQuoted) cannot be a name: use 1 to \(nameLengthMax) printable characters other "
          + "than / = and the comma, and do not begin with a dot")
    }
  }

  /// The form in which a certificate names the host.
  private static func host(_ text: String) throws(TLSError) -> String {
    let isBracketed = text.hasPrefix("[") && text.hasSuffix("]")
    let host = (isBracketed ? String(text.dropFirst().dropLast()) : text).lowercased()
    if let scope = IPLiteral.scope(of: host), let address = HostName.address(host) {
      guard scope != .unspecified else {
        throw TLSError("\(host) cannot be dialed; give the address that clients and peers dial")
      }
      return address
    }
    let name = host.hasSuffix(".") ? String(host.dropLast()) : host
    let labels = name.dropFirst(name.hasPrefix("*.") ? 2 : 0)
      .split(separator: ".", omittingEmptySubsequences: false)
    // RFC 1035, section 2.3.4. A name that ends in a number is a mistyped address.
    guard name.utf8.count <= 253, labels.allSatisfy(isLabel),
      labels.last?.allSatisfy(\.isASCIIDigit) == false
    else {
      throw TLSError(
        "\(text.goQuoted) is neither an IP address nor a DNS name; give the host without a scheme "
          + "or a port, and an international name in its ASCII form (xn--)")
    }
    return name
  }

  private static func isLabel(_ label: Substring) -> Bool {
    (1...63).contains(label.count)
      && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
  }
}
