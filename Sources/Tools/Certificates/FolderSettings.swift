import ApusBase
import ApusConfiguration
public import ApusTLS
import Glibc

/// The settings with which a member or a client uses its ``CertificateFolder``.
public struct FolderSettings {
  public enum Format: String, Sendable, CaseIterable { case env, flags }

  private let folder: CertificateFolder
  private var flags: [(name: String, value: String)]

  /// - Parameter path: a member's or a client's folder, or a copy of one.
  public init(folder path: String) throws(TLSError) {
    guard let resolved = realpath(path, nil) else {
      throw TLSError("open \(path): \(SystemText.error(errno))")
    }
    defer { free(resolved) }
    // Only the working directory is made explicit, because a link may be pointed elsewhere later.
    let absolute = path.hasPrefix("/") ? path : String(cString: resolved)
    let kinds = CertificateFolder.Owner.allCases.map { CertificateFolder($0, path: absolute) }
    let found = try onFiles { try kinds.first { try FileSystem.exists($0.pairs[0].certificate) } }
    guard let folder = found else {
      throw TLSError(
        "\(path) holds neither server.pem nor client.pem; name the folder of one member or "
          + "client, such as pki/members/NAME")
    }
    let files = folder.pairs.flatMap { [$0.certificate, $0.key, $0.trusted] }
    if let missing = try onFiles({ try files.first { try !FileSystem.exists($0) } }) {
      throw TLSError("\(missing) is missing; copy the whole folder")
    }
    self.folder = folder
    flags = folder.flags
  }

  /// Adds the `https` URLs of a cluster of all listed members, on etcd's standard ports.
  public mutating func addURLs() throws(TLSError) {
    let list = String(decoding: try PEMFile.read(folder.memberList), as: UTF8.self)
    let members = try CertificateSubject.members([list])
    guard !members.isEmpty, Set(members.map { $0.hosts[0] }).count == members.count else {
      throw TLSError(
        "--urls needs members with one host each, but \(folder.memberList) lists none, or two on "
          + "the same host; leave out --urls and set the URLs yourself")
    }
    func url(_ host: String, _ port: UInt16) -> String {
      EtcdURL(scheme: .https, host: host, port: port).description
    }
    guard folder.owner == .member else {
      flags.append(("endpoints", members.map { url($0.hosts[0], 2379) }.joined(separator: ",")))
      return
    }
    let name = try SignedCertificate(file: folder.pairs[0].certificate).fields.commonName
    guard let host = members.first(where: { $0.name == name })?.hosts[0] else {
      throw TLSError("\(folder.memberList) does not list \(name.goQuoted); copy the whole folder")
    }
    // A member can listen only on addresses, not on names.
    let scope = IPLiteral.scope(of: host)
    let listening = scope != nil || host == "localhost" ? host : "0.0.0.0"
    let clientHosts = [listening] + (scope == .external ? ["127.0.0.1"] : [])
    let peers = members.map { "\($0.name)=\(url($0.hosts[0], 2380))" }
    flags += [
      ("name", name),
      ("listen-client-urls", clientHosts.map { url($0, 2379) }.joined(separator: ",")),
      ("advertise-client-urls", url(host, 2379)),
      ("listen-peer-urls", url(listening, 2380)),
      ("initial-advertise-peer-urls", url(host, 2380)),
      ("initial-cluster", peers.joined(separator: ",")),
    ]
  }

  public func lines(_ format: Format) -> [String] {
    flags.map { name, value in
      let variable = FlagTable.environmentName(of: name)
      return switch (format, folder.owner) {
      case (.flags, _): "--\(name)=\(Self.quoted(value))"
      case (.env, .member): "\(variable)=\(Self.quoted(value))"
      case (.env, .client): "export ETCDCTL\(variable.drop { $0 != "_" })=\(Self.quoted(value))"
      }
    }
  }

  /// Quotes a value in the way that both a shell and systemd's `EnvironmentFile` understand.
  public static func quoted(_ value: String) -> String {
    let isPlain = value.allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || "/._-:,=@+".contains($0))
    }
    guard !isPlain else { return value }
    let escaped = value.unicodeScalars.map {
      "\"\\$`".unicodeScalars.contains($0) ? "\\\($0)" : "\($0)"
    }
    return "\"\(escaped.joined())\""
  }
}
