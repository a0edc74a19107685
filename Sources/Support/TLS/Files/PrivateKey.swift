public import ApusBase
import CApusOpenSSL

/// A private key with its public half.
public final class PrivateKey {
  /// An `EVP_PKEY`.
  let pointer: OpaquePointer

  /// Generates a key.
  ///
  /// - Parameter curve: NIST's name, such as `P-256`.
  public init(curve: String) throws(TLSError) {
    guard let key = apus_make_ec_key(curve) else { throw .fromQueue("tls: cannot generate a key") }
    pointer = key
  }

  public init(file: String) throws(TLSError) {
    let bytes = try PEMFile.read(file)
    guard let key = withPEM(bytes, { PEM_read_bio_PrivateKey($0, nil, asksNobody, nil) }) else {
      throw TLSError("\(file) holds no private key in PEM form without a pass phrase")
    }
    pointer = key
  }

  deinit { EVP_PKEY_free(pointer) }

  /// In PKCS #8 form, unencrypted.
  public func pem() throws(TLSError) -> Bytes {
    try PEMFile.encode { PEM_write_bio_PrivateKey($0, pointer, nil, nil, 0, nil, nil) }
  }

  /// The digest for signatures by this key: as strong as an elliptic curve, and none for EdDSA,
  /// which has its own (RFC 8410, section 6).
  var digest: OpaquePointer? {
    switch EVP_PKEY_get_base_id(pointer) {
    case EVP_PKEY_ED25519, EVP_PKEY_ED448: nil
    case EVP_PKEY_EC where EVP_PKEY_get_bits(pointer) > 256: EVP_sha512()
    default: EVP_sha256()
    }
  }
}
