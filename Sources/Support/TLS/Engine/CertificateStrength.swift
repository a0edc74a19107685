import CApusOpenSSL

/// What keys and signatures of certificates are worth.
enum CertificateStrength {
  /// As much as an RSA key of 1,024 bits has: less can be broken with moderate means.
  private static let securityBitsMin: Int32 = 80
  /// Today's measure, that of 2,048 bits.
  private static let securityBitsWanted: Int32 = 112

  static func hasBrokenKey(_ certificate: OpaquePointer) -> Bool {
    EVP_PKEY_get_security_bits(X509_get0_pubkey(certificate)) < securityBitsMin
  }

  /// Whether others could have made a certificate with the same signature.
  static func hasBrokenSignature(_ certificate: OpaquePointer) -> Bool {
    [NID_md2, NID_md4, NID_md5].contains(digest(of: certificate))
  }

  /// Why a certificate should be replaced soon; nil if there is no reason.
  static func weakness(of certificate: OpaquePointer) -> String? {
    let key = X509_get0_pubkey(certificate)
    if EVP_PKEY_get_security_bits(key) < securityBitsWanted {
      return "its key has \(EVP_PKEY_get_bits(key)) bits"
    }
    return digest(of: certificate) == NID_sha1 ? "it is signed with SHA-1" : nil
  }

  private static func digest(of certificate: OpaquePointer) -> Int32 {
    var digest: Int32 = 0
    X509_get_signature_info(certificate, &digest, nil, nil, nil)
    return digest
  }
}
