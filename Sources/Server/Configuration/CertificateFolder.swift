import ApusBase

/// The folder that `apusutl cert` and `tls: auto` create for one member or client. It holds every
/// file that its owner needs, and no key of a CA.
public struct CertificateFolder: Sendable, Equatable {
  public enum Owner: String, Sendable, CaseIterable { case member, client }

  /// Each port has its own CA, because otherwise any client could act as a member.
  public enum Authority: String, Sendable, CaseIterable {
    case client = "client-ca"
    case peer = "peer-ca"
  }

  /// A certificate and its key.
  public struct Pair: Sendable {
    public let authority: Authority
    public let certificate: String
    public let key: String
    /// The folder's copy of the CA's certificate.
    public let trusted: String
  }

  public let owner: Owner
  public let path: String

  public init(_ owner: Owner, path: String) {
    self.owner = owner
    self.path = path
  }

  /// - Parameter directory: the certificate directory, which also holds the CAs.
  public init(_ owner: Owner, name: String, in directory: String) {
    self.init(owner, path: Path.join(Self.parent(of: owner, in: directory), name))
  }

  /// The folder that holds the folders of all members, or of all clients.
  public static func parent(of owner: Owner, in directory: String) -> String {
    Path.join(directory, owner.rawValue + "s")
  }

  public var pairs: [Pair] {
    owner == .member ? [pair("server", .client), pair("peer", .peer)] : [pair("client", .client)]
  }

  /// Lists all members, one `NAME=HOST` to a line.
  public var memberList: String { Path.join(path, "members.txt") }

  /// The flags of `apus` or of `apusctl` that use these files for mutual TLS.
  public var flags: [(name: String, value: String)] {
    pairs.flatMap { pair -> [(name: String, value: String)] in
      guard owner == .member else {
        return [("cacert", pair.trusted), ("cert", pair.certificate), ("key", pair.key)]
      }
      let prefix = pair.authority == .peer ? "peer-" : ""
      return [
        (prefix + "cert-file", pair.certificate), (prefix + "key-file", pair.key),
        (prefix + "trusted-ca-file", pair.trusted), (prefix + "client-cert-auth", "true"),
      ]
    }
  }

  private func pair(_ name: String, _ authority: Authority) -> Pair {
    Pair(
      authority: authority, certificate: Path.join(path, name + ".pem"),
      key: Path.join(path, name + ".key"), trusted: Path.join(path, authority.rawValue + ".pem"))
  }
}
