import ApusBase
import CApusOpenSSL

/// Hashes and their text forms, from OpenSSL.
enum Digest {
  static let byteCount = 32

  static func sha256(_ message: Bytes) -> Bytes {
    var digest = Bytes(repeating: 0, count: byteCount)
    let status = EVP_Digest(message, message.count, &digest, nil, EVP_sha256(), nil)
    precondition(status == 1, "OpenSSL cannot compute SHA-256")
    return digest
  }

  /// A checksum without a security purpose, so it may come from outside the FIPS provider. Nil if
  /// no provider has MD5.
  static func md5(_ message: Bytes) -> Bytes? {
    var digest = Bytes(repeating: 0, count: 16)
    defer { ERR_clear_error() }
    guard let method = EVP_MD_fetch(nil, "MD5", "-fips") else { return nil }
    defer { EVP_MD_free(method) }
    return EVP_Digest(message, message.count, &digest, nil, method, nil) == 1 ? digest : nil
  }

  static func hmac(_ message: some Sequence<UInt8>, key: Bytes) -> Bytes {
    let message = Bytes(message)
    var digest = Bytes(repeating: 0, count: byteCount)
    let result = HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &digest, nil)
    precondition(result != nil, "OpenSSL cannot compute HMAC-SHA-256")
    return digest
  }

  static func hex(_ bytes: some Sequence<UInt8>) -> String {
    bytes.map { NumberText.padded($0, 2, radix: 16) }.joined()
  }
}
