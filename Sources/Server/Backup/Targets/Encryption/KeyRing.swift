import ApusBase
import CApusOpenSSL

/// A key of 256 bits from the key file. It only derives other keys.
struct MasterKey: Sendable {
  static let idBytes = 8

  private let bytes: Bytes
  /// Tells a reader which key a file needs, without revealing the key.
  let id: Bytes

  init?(_ bytes: Bytes) {
    guard bytes.count == Digest.byteCount else { return nil }
    self.bytes = bytes
    id = Bytes(Digest.hmac("apus backup key ID".utf8, key: bytes).prefix(Self.idBytes))
  }

  /// Reads 64 hexadecimal digits, or base64.
  init?(text: String) {
    let digits = text.compactMap(\.hexDigitValue).map { UInt8($0) }
    if digits.count == text.utf8.count, digits.count == 2 * Digest.byteCount {
      self.init(stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] })
    } else if text.utf8.count == 44, text.hasSuffix("="), text.dropLast().isAlphanumeric(or: "+/") {
      // OpenSSL decodes the padding as a zero byte.
      var bytes = Bytes(repeating: 0, count: Digest.byteCount + 1)
      guard EVP_DecodeBlock(&bytes, text, 44) == bytes.count else { return nil }
      self.init(bytes.dropLast())
    } else {
      return nil
    }
  }

  /// The key of one file. It depends on the name, so a file cannot be passed off as another one.
  func fileKey(header: Bytes, name: String) -> Bytes { Digest.hmac(header + name.utf8, key: bytes) }
}

/// The content of a key file. The first key encrypts; all keys decrypt.
struct KeyRing: Sendable {
  static let none = KeyRing()
  /// A line of the key file that accepts files from before encryption was enabled.
  static let plainMarker = "allow-unencrypted"

  private(set) var keys: [MasterKey] = []
  private(set) var acceptsPlainFiles = true

  private init() {}

  init(file path: String) throws(TargetError) {
    let bytes: Bytes
    do { bytes = try SettingsText.read(path) } catch {
      throw TargetError(.invalid, "cannot read the backup key file: \(error)")
    }
    acceptsPlainFiles = false
    // The output of `openssl rand 32`. Text of that length is a password, which is too weak.
    if String(validating: bytes, as: UTF8.self) == nil, let key = MasterKey(bytes) {
      keys = [key]
      return
    }
    let advice = "Create a key with `openssl rand -hex 32`"
    for (index, line) in try SettingsText.lines(bytes, of: path).enumerated() {
      let text = line.prefix { $0 != "#" }.unquoted
      if text.lowercased() == Self.plainMarker {
        acceptsPlainFiles = true
      } else if let key = MasterKey(text: text) {
        keys.append(key)
      } else if !text.isEmpty {
        throw TargetError(
          .invalid,
          "line \(index + 1) of \(path) is not a key of 32 bytes in hex or base64. \(advice)")
      }
    }
    guard !keys.isEmpty else { throw TargetError(.invalid, "\(path) holds no key. \(advice)") }
  }
}
