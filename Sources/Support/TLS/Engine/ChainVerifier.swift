import ApusBase
import CApusOpenSSL

/// Whether the certificates of the other end lead to a trusted one, by the rules of Go's x509 package.
///
/// `X509_verify_cert` refuses certificates that etcd's users have. Its callback could forgive a missing
/// `digitalSignature`, and `anyExtendedKeyUsage`. But without key identifiers it builds the wrong chain:
/// it takes a client that is named like its authority for self-signed, and tries only the first of
/// several authorities with one name (test_tls_forms.py).
final class ChainVerifier {
  /// Limits the signature checks that an unauthenticated peer can cause. Go has the same limit.
  private static let signaturesMax = 100

  /// Stays on its thread, and is of use as long as the verifier; hence the unchecked conformance.
  struct Failure: Error, @unchecked Sendable {
    /// One of the library's numbers (`X509_V_ERR_...`), which decides what the other end is told.
    let number: Int32
    let certificate: OpaquePointer
  }

  private let store: OpaquePointer
  /// Uses that certificates have to allow if they name any; one of them is enough.
  private let uses: UInt32
  private let shown: [OpaquePointer]
  private var signatures = 0
  private var failure: Failure?
  /// Trusted certificates that were looked at; this refers to them.
  private var trusted: [OpaquePointer] = []

  /// - Parameters:
  ///   - store: an `X509_STORE_CTX` with the certificates that the other end has shown.
  ///   - role: who verifies.
  init(_ store: OpaquePointer, role: TLSContext.Role) {
    self.store = store
    // Go treats the Server Gated Crypto usage as serverAuth.
    let wanted = role == .server ? XKU_SSL_CLIENT : XKU_SSL_SERVER | XKU_SGC
    uses = UInt32(wanted | XKU_ANYEKU)
    shown = certificates(X509_STORE_CTX_get0_untrusted(store))
  }

  deinit { for certificate in trusted { X509_free(certificate) } }

  /// The certificates from `leaf` to a trusted one; valid as long as this object.
  func chain(from leaf: OpaquePointer) throws(Failure) -> [OpaquePointer] {
    // What fails on the way must not be taken for an error of the connection.
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    if let number = flaw(of: leaf) { throw Failure(number: number, certificate: leaf) }
    if trusted(named: X509_get_subject_name(leaf)).contains(where: { X509_cmp($0, leaf) == 0 }) {
      return [leaf]
    }
    if let chain = extend([leaf]) { return chain }
    throw failure
      ?? Failure(number: X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, certificate: leaf)
  }

  // MARK: Chains

  private func extend(_ chain: [OpaquePointer]) -> [OpaquePointer]? {
    let name = X509_get_issuer_name(chain[chain.count - 1])
    for issuer in trusted(named: name) where accepts(issuer, above: chain, isTrusted: true) {
      return chain + [issuer]
    }
    for issuer in shown where X509_NAME_cmp(X509_get_subject_name(issuer), name) == 0 {
      if accepts(issuer, above: chain, isTrusted: false), let whole = extend(chain + [issuer]) {
        return whole
      }
    }
    return nil
  }

  private func trusted(named name: OpaquePointer?) -> [OpaquePointer] {
    guard let list = X509_STORE_CTX_get1_certs(store, name) else { return [] }
    defer { OPENSSL_sk_free(list) }
    let found = certificates(list)
    trusted += found
    return found
  }

  private func accepts(
    _ issuer: OpaquePointer, above chain: [OpaquePointer], isTrusted: Bool
  ) -> Bool {
    guard signatures < Self.signaturesMax, !chain.contains(where: { X509_cmp($0, issuer) == 0 })
    else { return false }
    signatures += 1
    let signed = chain[chain.count - 1]
    guard X509_verify(signed, X509_get0_pubkey(issuer)) == 1 else { return false }
    let number =
      CertificateStrength.hasBrokenSignature(signed)
      ? X509_V_ERR_CA_MD_TOO_WEAK
      : flaw(of: issuer) ?? flaw(ofIssuer: issuer, above: chain, isTrusted: isTrusted)
    guard let number else { return true }
    if failure == nil { failure = Failure(number: number, certificate: issuer) }
    return false
  }

  // MARK: Certificates

  private func flaw(of certificate: OpaquePointer) -> Int32? {
    let flags = Int32(bitPattern: X509_get_extension_flags(certificate))
    if flags & EXFLAG_INVALID != 0 { return X509_V_ERR_INVALID_EXTENSION }
    if flags & (EXFLAG_CRITICAL | EXFLAG_PROXY) != 0 {
      return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION
    }
    let now = WallClock.seconds
    if now < TLSCertificate.seconds(X509_get0_notBefore(certificate)) {
      return X509_V_ERR_CERT_NOT_YET_VALID
    }
    if now > TLSCertificate.seconds(X509_get0_notAfter(certificate)) {
      return X509_V_ERR_CERT_HAS_EXPIRED
    }
    // All bits are set if the certificate names no use.
    if X509_get_extended_key_usage(certificate) & uses == 0 { return X509_V_ERR_INVALID_PURPOSE }
    if CertificateStrength.hasBrokenKey(certificate) { return X509_V_ERR_EE_KEY_TOO_SMALL }
    return nil
  }

  private func flaw(
    ofIssuer issuer: OpaquePointer, above chain: [OpaquePointer], isTrusted: Bool
  ) -> Int32? {
    let flags = Int32(bitPattern: X509_get_extension_flags(issuer))
    // Before version 3, which is number 2, certificates could not say that they are authorities.
    let isOldRoot = isTrusted && flags & EXFLAG_BCONS == 0 && X509_get_version(issuer) < 2
    guard flags & EXFLAG_CA != 0 || isOldRoot,
      X509_get_key_usage(issuer) & UInt32(KU_KEY_CERT_SIGN) != 0
    else { return X509_V_ERR_INVALID_CA }
    let length = X509_get_pathlen(issuer)
    if length >= 0, chain.count - 1 > length { return X509_V_ERR_PATH_LENGTH_EXCEEDED }
    guard let limits = X509_get_ext_d2i(issuer, NID_name_constraints, nil, nil) else { return nil }
    let constraints = limits.assumingMemoryBound(to: NAME_CONSTRAINTS.self)
    defer { NAME_CONSTRAINTS_free(constraints) }
    let result = NAME_CONSTRAINTS_check(chain[0], constraints)
    return result == X509_V_OK ? nil : result
  }
}

/// The certificates of a list of the library, which still owns them.
private func certificates(_ list: OpaquePointer?) -> [OpaquePointer] {
  guard let list else { return [] }
  return (0..<OPENSSL_sk_num(list)).compactMap { index in
    OPENSSL_sk_value(list, index).map { OpaquePointer($0) }
  }
}
