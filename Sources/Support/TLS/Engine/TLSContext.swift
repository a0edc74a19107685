import ApusBase
import CApusOpenSSL
import Glibc

/// Certificates, roots and rules, read and ready for any number of connections. Any thread.
public final class TLSContext: Sendable {
  public enum Role: Sendable, Equatable { case server, client }

  public let role: Role
  public let settings: TLSSettings
  /// The own certificate; nil if none is shown.
  public var certificate: TLSCertificate? { certificates.first(where: \.isOwn)?.certificate }
  /// The own certificate, its intermediates and the trusted CAs, except those of the system.
  public let certificates: [(path: String, isOwn: Bool, certificate: TLSCertificate)]
  // The library's contexts count their references and may be used by all threads once they are set
  // up, which they are when `init` returns.
  nonisolated(unsafe) let pointer: OpaquePointer
  private nonisolated(unsafe) let revocations: OpaquePointer?

  /// Reads the files that `settings` name.
  ///
  /// - Throws: ``TLSError``: `open P: no such file or directory`, or what is wrong in a file.
  public convenience init(_ role: Role, _ settings: TLSSettings) throws(TLSError) {
    try self.init(role, settings, TLSFiles(settings))
  }

  init(_ role: Role, _ settings: TLSSettings, _ files: TLSFiles) throws(TLSError) {
    self.role = role
    self.settings = settings
    let method = role == .server ? TLS_server_method() : TLS_client_method()
    guard let context = SSL_CTX_new(method) else {
      throw .fromQueue("tls: cannot create a context")
    }
    do throws(TLSError) {
      try Self.setProtocol(context, settings)
      let chain = try Self.setCertificate(context, settings, files)
      let roots = try Self.setRoots(context, role, settings, files.roots)
      certificates =
        chain.enumerated().map { (settings.certificateFile, $0.offset == 0, $0.element) }
        + roots.map { (settings.trustedCAFile, false, $0) }
      revocations = try Self.readRevocations(files.revocations, from: settings.revocationFile)
    } catch {
      SSL_CTX_free(context)
      throw error
    }
    pointer = context
    Self.setVerification(context, role, settings)
  }

  deinit {
    SSL_CTX_free(pointer)
    X509_CRL_free(revocations)
  }

  // MARK: Set-up

  private static func setProtocol(
    _ context: OpaquePointer, _ settings: TLSSettings
  ) throws(TLSError) {
    // Tickets and sessions would spare a client the look at its certificate, revoked or not.
    SSL_CTX_set_options(context, apus_ssl_options())
    apus_accept_all_certificates(context)
    SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, Int(SSL_SESS_CACHE_OFF), nil)
    SSL_CTX_set_num_tickets(context, 0)
    // An idle connection keeps no record buffers.
    SSL_CTX_ctrl(
      context, SSL_CTRL_MODE,
      Int(SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER), nil)
    SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, number(settings.minVersion), nil)
    if let newest = settings.maxVersion {
      SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_PROTO_VERSION, number(newest), nil)
    }
    guard SSL_CTX_set_ciphersuites(context, CipherSuite.modern) == 1 else {
      throw .fromQueue("tls: no TLS 1.3 cipher suite is available")
    }
    let chosen = settings.cipherSuites.compactMap { CipherSuite.libraryName(of: $0) }
      .filter { !$0.isEmpty }
    if chosen.isEmpty, !settings.cipherSuites.isEmpty {
      // Nothing that TLS 1.2 could use was chosen: it is not spoken.
      guard settings.maxVersion != .tls12 else {
        throw TLSError("tls: none of the selected cipher suites is a TLS 1.2 suite")
      }
      SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, number(.tls13), nil)
      return
    }
    let list = chosen.isEmpty ? CipherSuite.standard : chosen.joined(separator: ":")
    guard SSL_CTX_set_cipher_list(context, list) == 1 else {
      throw .fromQueue("tls: no usable cipher suite")
    }
  }

  private static func number(_ version: TLSVersion) -> Int {
    Int(version == .tls12 ? TLS1_2_VERSION : TLS1_3_VERSION)
  }

  private static func setCertificate(
    _ context: OpaquePointer, _ settings: TLSSettings, _ files: TLSFiles
  ) throws(TLSError) -> [TLSCertificate] {
    guard !settings.certificateFile.isEmpty else { return [] }
    defer { ERR_clear_error() }
    let chain = try load("certificate", files.certificate, from: settings.certificateFile) {
      guard $1 == 0 else {
        return SSL_CTX_ctrl(context, SSL_CTRL_CHAIN_CERT, 1, UnsafeMutableRawPointer($0)) == 1
      }
      KeyUsage.allowSigning($0)
      return SSL_CTX_use_certificate(context, $0) == 1
    }
    if settings.isAnonymous, let name = chain.first?.commonName, !name.isEmpty {
      throw TLSError(
        "cert has non empty Common Name (\(name)): \(settings.certificateFile); every client would "
          + "act as that user, so use a certificate without a common name")
    }
    guard let key = withPEM(files.key, { PEM_read_bio_PrivateKey($0, nil, asksNobody, nil) }) else {
      // Both forms have the word in clear: PKCS #8 in its first line, the older one in a header.
      if String(decoding: files.key, as: UTF8.self).contains("ENCRYPTED") {
        throw TLSError(
          "tls: private key \(settings.keyFile) is encrypted with a pass phrase, which is not "
            + "supported; store it unencrypted (openssl pkey -in KEY -out PLAIN)")
      }
      throw unreadable("private key", settings.keyFile)
    }
    defer { EVP_PKEY_free(key) }
    guard SSL_CTX_use_PrivateKey(context, key) == 1, SSL_CTX_check_private_key(context) == 1 else {
      throw TLSError("tls: private key does not match public key")
    }
    return chain
  }

  /// Passes each certificate of a file to `use`. The file must have at least one.
  private static func load(
    _ what: String, _ bytes: Bytes, from path: String, use: (OpaquePointer, Int) -> Bool
  ) throws(TLSError) -> [TLSCertificate] {
    let (found, isComplete) = TLSCertificate.all(inPEM: bytes, use: use)
    guard isComplete else {
      throw unreadable(what, path, because: "certificate \(found.count + 1) is damaged")
    }
    guard !found.isEmpty else { throw unreadable(what, path) }
    return found
  }

  private static func unreadable(
    _ what: String, _ path: String,
    because reason: String = "it has no intact PEM block of that kind"
  ) -> TLSError {
    TLSError("tls: failed to find a usable \(what) in \(path): \(reason)")
  }

  private static func setRoots(
    _ context: OpaquePointer, _ role: Role, _ settings: TLSSettings, _ bytes: Bytes
  ) throws(TLSError) -> [TLSCertificate] {
    guard settings.verifiesPeer else { return [] }
    defer { ERR_clear_error() }
    let file = settings.trustedCAFile
    guard !file.isEmpty else {
      SSL_CTX_set_default_verify_paths(context)
      return []
    }
    var areSelfSigned = true
    let roots = try load("certificate authority", bytes, from: file) { root, _ in
      // The names do not tell: a CA's new key may be signed by its old one.
      areSelfSigned = areSelfSigned && X509_self_signed(root, 1) == 1
      ERR_clear_error()
      return X509_STORE_add_cert(SSL_CTX_get_cert_store(context), root) == 1
    }
    if areSelfSigned { omitRoots(context) }
    if role == .server { nameRoots(context) }
    return roots
  }

  /// In each handshake, OpenSSL would complete the own chain from the trusted CAs, and verify it
  /// (SSL_CTX_set_mode(3)). That helps only if they include an intermediate. A root is of no use to
  /// the other end, which has to decode it all the same.
  private static func omitRoots(_ context: OpaquePointer) {
    SSL_CTX_ctrl(context, SSL_CTRL_MODE, Int(SSL_MODE_NO_AUTO_CHAIN), nil)
  }

  /// Clients with several certificates choose by this list.
  private static func nameRoots(_ context: OpaquePointer) {
    let list = X509_STORE_get0_objects(SSL_CTX_get_cert_store(context))
    for index in 0..<OPENSSL_sk_num(list) {
      let entry = OPENSSL_sk_value(list, index).map { OpaquePointer($0) }
      if let root = X509_OBJECT_get0_X509(entry) { SSL_CTX_add_client_CA(context, root) }
    }
  }

  private static func setVerification(
    _ context: OpaquePointer, _ role: Role, _ settings: TLSSettings
  ) {
    let mode = settings.verifiesPeer ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
    SSL_CTX_set_verify(context, mode, nil)
    SSL_CTX_set_cert_verify_callback(context, verifiesCertificate, nil)
    if role == .server, !settings.protocols.isEmpty {
      SSL_CTX_set_alpn_select_cb(context, selectsProtocol, nil)
    }
  }

  private static func readRevocations(_ bytes: Bytes, from path: String) throws(TLSError)
    -> OpaquePointer?
  {
    guard !path.isEmpty else { return nil }
    let list =
      withPEM(bytes) { PEM_read_bio_X509_CRL($0, nil, asksNobody, nil) }
      ?? withBIO(bytes) { d2i_X509_CRL_bio($0, nil) }
    guard let list else { throw unreadable("revocation list", path) }
    return list
  }

  // MARK: Rules

  /// Revocation goes by the number alone, as in etcd: one list serves all issuers of a bundle. A root
  /// is not in it, though its number is often 1 like that of the first certificate that it has signed.
  func revocableSerials(in chain: [OpaquePointer]) -> [String] {
    guard revocations != nil, let last = chain.last else { return [] }
    let hasRoot =
      chain.count > 1 && Int32(bitPattern: X509_get_extension_flags(last)) & EXFLAG_SI != 0
    return chain.dropLast(hasRoot ? 1 : 0).map(TLSCertificate.serial(of:))
  }

  func revocation(among serials: [String]) -> TLSError? {
    serials.first(where: isRevoked).map { TLSError("transport: certificate serial \($0) revoked") }
  }

  /// A number that cannot be looked up counts as revoked.
  private func isRevoked(_ serial: String) -> Bool {
    guard let revocations else { return false }
    var number: OpaquePointer?
    defer { BN_free(number) }
    guard BN_hex2bn(&number, serial) > 0, let integer = BN_to_ASN1_INTEGER(number, nil) else {
      return true
    }
    defer { ASN1_INTEGER_free(integer) }
    var entry: OpaquePointer?
    return X509_CRL_get0_by_serial(revocations, &entry, integer) == 1
  }

  /// Looks at the certificates that the other end has shown, after the roots have vouched for them.
  ///
  /// - Parameter chain: with the root at its end.
  /// - Returns: why they are refused, and the library's number for it; nil if they are not.
  func refusal(chain: [OpaquePointer], leaf: TLSCertificate) -> (TLSError, Int32)? {
    if let error = revocation(among: revocableSerials(in: chain)) {
      return (error, X509_V_ERR_CERT_REVOKED)
    }
    let names = settings.allowedCommonNames
    let hosts = settings.allowedHostNames
    let isAllowed =
      (names.isEmpty || names.contains(leaf.commonName))
      && (hosts.isEmpty || hosts.contains { leaf.isValid(forHost: $0) })
    if isAllowed { return nil }
    // The other end is told "bad certificate", as by Go (`ssl_x509err2alert` in OpenSSL's statem_lib.c).
    return (
      TLSError("client certificate authentication failed"), X509_V_ERR_CERT_REJECTED
    )
  }
}

private func verifiesCertificate(
  _ store: OpaquePointer?, _ argument: UnsafeMutableRawPointer?
) -> Int32 {
  let index = SSL_get_ex_data_X509_STORE_CTX_idx()
  guard let store, let connection = X509_STORE_CTX_get_ex_data(store, index),
    let engine = TLSEngine.of(OpaquePointer(connection))
  else { return 0 }
  return engine.verify(store) ? 1 : 0
}

/// `h2` if the client knows it. One that knows HTTP/1.1 only is served as if it had asked for nothing.
private func selectsProtocol(
  _ connection: OpaquePointer?, _ selected: UnsafeMutablePointer<UnsafePointer<UInt8>?>?,
  _ selectedCount: UnsafeMutablePointer<UInt8>?, _ offered: UnsafePointer<UInt8>?,
  _ offeredCount: UInt32, _ argument: UnsafeMutableRawPointer?
) -> Int32 {
  guard let connection, let offered, let engine = TLSEngine.of(connection) else {
    return SSL_TLSEXT_ERR_ALERT_FATAL
  }
  let bytes = UnsafeBufferPointer(start: offered, count: Int(offeredCount))
  var position = 0
  var offersOld = false
  while position < bytes.count {
    let count = Int(bytes[position])
    let name = bytes[(position + 1)..<min(position + 1 + count, bytes.count)]
    if engine.context.settings.protocols.contains(where: { name.elementsEqual($0.utf8) }) {
      selected?.pointee = offered + position + 1
      selectedCount?.pointee = UInt8(count)
      return SSL_TLSEXT_ERR_OK
    }
    if name.elementsEqual("http/1.1".utf8) { offersOld = true }
    position += 1 + count
  }
  return offersOld ? SSL_TLSEXT_ERR_NOACK : SSL_TLSEXT_ERR_ALERT_FATAL
}
