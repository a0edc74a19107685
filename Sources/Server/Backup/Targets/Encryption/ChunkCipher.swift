import ApusBase
import CApusOpenSSL

/// AES-256-GCM for the chunks of one file, in order.
///
/// The nonce holds the chunk's number and whether it is the last. So chunks cannot be reordered, and
/// a file cannot be cut short or extended.
final class ChunkCipher {
  static let plainBytes = 64 << 10
  static let tagBytes = 16

  private let key: Bytes
  private let context = EVP_CIPHER_CTX_new()
  private var number: UInt64 = 0

  init(key: Bytes) { self.key = key }

  deinit { EVP_CIPHER_CTX_free(context) }

  /// Returns the ciphertext, followed by its tag.
  func seal(_ plain: ArraySlice<UInt8>, isLast: Bool) -> Bytes {
    let sealed = transform(plain, isLast: isLast, encrypts: true)
    var tag = Bytes(repeating: 0, count: Self.tagBytes)
    require(finish() && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, 16, &tag) == 1)
    return sealed + tag
  }

  /// Returns nil if the chunk is not authentic.
  func open(_ sealed: ArraySlice<UInt8>, isLast: Bool) -> Bytes? {
    guard sealed.count >= Self.tagBytes else { return nil }
    let plain = transform(sealed.dropLast(Self.tagBytes), isLast: isLast, encrypts: false)
    var tag = Bytes(sealed.suffix(Self.tagBytes))
    require(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, 16, &tag) == 1)
    return finish() ? plain : nil
  }

  private func transform(_ input: ArraySlice<UInt8>, isLast: Bool, encrypts: Bool) -> Bytes {
    let nonce: Bytes =
      [0, 0, 0] + withUnsafeBytes(of: number.bigEndian, Array.init) + [isLast ? 1 : 0]
    number += 1
    require(
      context != nil
        && EVP_CipherInit_ex(context, EVP_aes_256_gcm(), nil, key, nonce, encrypts ? 1 : 0) == 1)
    guard !input.isEmpty else { return [] }
    var (output, count) = (Bytes(repeating: 0, count: input.count), Int32(0))
    let status = input.withUnsafeBufferPointer {
      EVP_CipherUpdate(context, &output, &count, $0.baseAddress, Int32($0.count))
    }
    require(status == 1 && count == input.count)
    return output
  }

  private func finish() -> Bool {
    // GCM writes nothing here.
    var (unused, count) = (UInt8(0), Int32(0))
    return EVP_CipherFinal_ex(context, &unused, &count) == 1
  }

  private func require(_ succeeded: Bool) { precondition(succeeded, "OpenSSL's AES-GCM failed") }
}
