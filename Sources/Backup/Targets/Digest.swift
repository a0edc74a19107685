import ApusBase
import CApusOpenSSL

/// SHA-256 and its HMAC, from OpenSSL.
enum Digest {
  static let byteCount = 32

  static func sha256(_ message: Bytes) -> Bytes {
    var digest = Bytes(repeating: 0, count: byteCount)
    let status = EVP_Digest(message, message.count, &digest, nil, EVP_sha256(), nil)
    precondition(status == 1, "OpenSSL cannot compute SHA-256")
    return digest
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
