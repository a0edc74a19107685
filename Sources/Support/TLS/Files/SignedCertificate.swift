public import ApusBase
import CApusOpenSSL

/// An X.509 certificate that is being issued or renewed, or that signs others.
public final class SignedCertificate {
  /// What a new certificate is for.
  public enum Profile: Sendable {
    case authority
    /// A member is a server, and also a client of other members and of its own JSON gateway.
    case member
    case client
    /// A member's certificate that is its own CA, as `--auto-tls` creates it.
    case selfSigned

    fileprivate var extensions: [(kind: Int32, value: String)] {
      switch self {
      case .authority:
        [
          (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"),
          (NID_key_usage, "critical,keyCertSign,cRLSign"),
        ]
      case .member, .client:
        [
          (NID_basic_constraints, "critical,CA:FALSE"),
          (NID_key_usage, "critical,digitalSignature"),
          (NID_ext_key_usage, self == .member ? "serverAuth,clientAuth" : "clientAuth"),
          (NID_authority_key_identifier, "keyid"),
        ]
      case .selfSigned:
        [
          (NID_basic_constraints, "critical,CA:TRUE"),
          (NID_key_usage, "critical,digitalSignature,keyEncipherment,keyCertSign"),
          (NID_ext_key_usage, "serverAuth,clientAuth"),
        ]
      }
    }
  }

  /// The clocks of the hosts that verify a certificate may be behind.
  private static let skewSeconds = 300

  /// An `X509`.
  private let pointer: OpaquePointer

  /// Reads the first certificate of a PEM file.
  public init(file: String) throws(TLSError) {
    let bytes = try PEMFile.read(file)
    guard let found = withPEM(bytes, { PEM_read_bio_X509($0, nil, asksNobody, nil) }) else {
      throw TLSError("\(file) holds no certificate in PEM form")
    }
    pointer = found
  }

  /// Issues a certificate for `key`.
  ///
  /// - Parameters:
  ///   - name: the common name. A self-signed certificate has it as its organization, as in etcd,
  ///     so that it names no user.
  ///   - hosts: DNS names and IP addresses.
  ///   - notAfter: seconds since 1970.
  ///   - issuer: nil if the certificate signs itself.
  public init(
    _ profile: Profile, name: String, hosts: [String] = [], key: PrivateKey, notAfter: Int64,
    issuer: (certificate: SignedCertificate, key: PrivateKey)? = nil
  ) throws(TLSError) {
    guard let empty = X509_new() else { throw .fromQueue("tls: cannot create a certificate") }
    pointer = empty
    let signer = issuer?.certificate.pointer ?? pointer
    let field = profile == .selfSigned ? NID_organizationName : NID_commonName
    let subject = X509_get_subject_name(pointer)
    guard X509_set_version(pointer, Int(X509_VERSION_3)) == 1,
      X509_set_pubkey(pointer, key.pointer) == 1,
      X509_NAME_add_entry_by_NID(subject, field, MBSTRING_UTF8, name, -1, -1, 0) == 1,
      X509_set_issuer_name(pointer, X509_get_subject_name(signer)) == 1
    else { throw .fromQueue("tls: cannot create a certificate") }
    var extensions = [(kind: NID_subject_key_identifier, value: "hash")] + profile.extensions
    if !hosts.isEmpty {
      let names = hosts.map { (HostName.address($0) != nil ? "IP:" : "DNS:") + $0 }
      extensions.append((NID_subject_alt_name, names.joined(separator: ",")))
    }
    var context = X509V3_CTX()
    X509V3_set_ctx(&context, signer, pointer, nil, nil, 0)
    for (kind, value) in extensions {
      let entry = X509V3_EXT_conf_nid(nil, &context, kind, value)
      defer { X509_EXTENSION_free(entry) }
      guard entry != nil, X509_add_ext(pointer, entry, -1) == 1 else {
        throw .fromQueue("tls: bad extension \(value)")
      }
    }
    try sign(with: issuer?.key ?? key, notAfter: notAfter)
  }

  deinit { X509_free(pointer) }

  public var fields: TLSCertificate { TLSCertificate(pointer) }

  public func pem() throws(TLSError) -> Bytes {
    try PEMFile.encode { PEM_write_bio_X509($0, pointer) }
  }

  public func belongs(to key: PrivateKey) -> Bool {
    defer { ERR_clear_error() }
    return X509_check_private_key(pointer, key.pointer) == 1
  }

  public func isSigned(by key: PrivateKey) -> Bool {
    defer { ERR_clear_error() }
    return X509_verify(pointer, key.pointer) == 1
  }

  /// Gives the certificate a new serial number and validity period, and signs it.
  public func sign(with key: PrivateKey, notAfter: Int64) throws(TLSError) {
    guard ASN1_INTEGER_set_int64(X509_get_serialNumber(pointer), .random(in: 1 ... .max)) == 1,
      X509_gmtime_adj(X509_getm_notBefore(pointer), -Self.skewSeconds) != nil,
      ASN1_TIME_set(X509_getm_notAfter(pointer), Int(notAfter)) != nil,
      X509_sign(pointer, key.pointer, key.digest) > 0
    else { throw .fromQueue("tls: cannot sign a certificate") }
  }
}
