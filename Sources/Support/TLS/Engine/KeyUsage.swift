import CApusOpenSSL

/// Makes the library ignore the `keyUsage` of a server's certificate, as Go does.
///
/// In TLS 1.2, OpenSSL neither offers nor accepts an ECDSA certificate without `digitalSignature`
/// (`ssl_set_masks` and `ssl_check_srvr_ecc_cert_and_alg` in ssl/ssl_lib.c), and has no option for
/// it. The recipe in Kubernetes' documentation makes such certificates.
enum KeyUsage {
  /// The library reads a certificate's extensions once, and keeps the result
  /// (`ossl_x509v3_cache_extensions` in crypto/x509/v3_purp.c). This adds the usage for that moment,
  /// so it must be the first to look at them. The bytes that are sent and verified stay the same.
  static func allowSigning(_ certificate: OpaquePointer) {
    let index = X509_get_ext_by_NID(certificate, NID_key_usage, -1)
    guard index >= 0, let value = X509_EXTENSION_get_data(X509_get_ext(certificate, index)),
      let bytes = UnsafeMutablePointer(mutating: ASN1_STRING_get0_data(value)),
      // A BIT STRING of nine bits at most: its tag, its length, the count of unused bits, the bits.
      (4...5).contains(ASN1_STRING_length(value))
    else { return }
    let usages = bytes[3]
    bytes[3] |= UInt8(KU_DIGITAL_SIGNATURE)
    X509_get_key_usage(certificate)
    bytes[3] = usages
  }
}
