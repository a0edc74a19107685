import ApusBase

/// Encrypts the objects of another target, as docs/formats/backup-encryption.md describes. Without
/// keys it passes them through, but still recognises an encrypted object.
struct EncryptedTarget: BackupTarget {
  let base: any BackupTarget
  let keys: KeyRing

  var description: String { base.description }
  var parallelism: Int { base.parallelism }
  var chargesForRequests: Bool { base.chargesForRequests }

  var keyIDs: [String] {
    keys.keys.map { Digest.hex($0.id) } + (keys.acceptsPlainFiles ? base.keyIDs : [])
  }

  func create(_ name: String) throws(TargetError) -> any ObjectWriter {
    guard let key = keys.keys.first else { return try base.create(name) }
    return try EncryptingWriter(try base.create(name), name: name, key: key)
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    let input = BufferedReader(try base.open(name))
    guard try input.peek(Header.magic.count).elementsEqual(Header.magic) else {
      if keys.acceptsPlainFiles { return input }
      throw TargetError(
        .wrongKey,
        "\(name) is not encrypted. If it was written before encryption was enabled, add the line "
          + "\(KeyRing.plainMarker) to the key file")
    }
    let header = try Header(Bytes(try input.take(Header.byteCount)), name: name)
    guard let key = keys.keys.first(where: { $0.id == header.keyID }) else {
      let advice = keys.keys.isEmpty ? "Give the key file" : "The key file does not have that key"
      throw TargetError(
        .wrongKey, "\(name) is encrypted with key ID \(Digest.hex(header.keyID)). \(advice)")
    }
    let cipher = ChunkCipher(key: key.fileKey(header: header.bytes, name: name))
    return DecryptingReader(input, name: name, cipher: cipher)
  }

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    try base.list(prefix: prefix, recursive: recursive)
  }

  func delete(_ name: String) throws(TargetError) { try base.delete(name) }

  func sharesFileSystem(with path: String) throws(TargetError) -> Bool {
    try base.sharesFileSystem(with: path)
  }

  func cancel() { base.cancel() }
}

/// The start of an encrypted object: magic, format number, key ID and a random salt.
private struct Header {
  static let magic = Bytes("APUSENC".utf8)
  static let format: UInt8 = 1
  static let saltBytes = 32
  static let byteCount = magic.count + 1 + MasterKey.idBytes + saltBytes

  let bytes: Bytes

  init(keyID: Bytes) {
    // On Linux the standard library's generator reads getrandom(2).
    let salt = (0..<Self.saltBytes).map { _ in UInt8.random(in: 0 ... .max) }
    bytes = Self.magic + [Self.format] + keyID + salt
  }

  init(_ bytes: Bytes, name: String) throws(TargetError) {
    guard bytes.count == Self.byteCount else {
      throw TargetError(.damaged, "\(name) is damaged: it ends inside its header")
    }
    let format = bytes[Self.magic.count]
    guard format == Self.format else {
      throw TargetError(
        .damaged, "\(name) has encryption format \(format): it is damaged, or from a newer release")
    }
    self.bytes = bytes
  }

  var keyID: Bytes { Bytes(bytes.dropFirst(Self.magic.count + 1).prefix(MasterKey.idBytes)) }
}

private final class EncryptingWriter: ObjectWriter {
  private let output: any ObjectWriter
  private let cipher: ChunkCipher
  /// Less than a chunk.
  private var pending = Bytes()

  init(_ output: any ObjectWriter, name: String, key: MasterKey) throws(TargetError) {
    let header = Header(keyID: key.id).bytes
    self.output = output
    cipher = ChunkCipher(key: key.fileKey(header: header, name: name))
    try output.write(header)
  }

  func write(_ bytes: Bytes) throws(TargetError) {
    pending += bytes
    guard pending.count >= ChunkCipher.plainBytes else { return }
    var rest = pending[...]
    while rest.count >= ChunkCipher.plainBytes {
      try output.write(cipher.seal(rest.prefix(ChunkCipher.plainBytes), isLast: false))
      rest = rest.dropFirst(ChunkCipher.plainBytes)
    }
    pending = Bytes(rest)
  }

  /// The last chunk is the only one that is not full. It may be empty.
  func finish() throws(TargetError) {
    try output.write(cipher.seal(pending[...], isLast: true))
    try output.finish()
  }
}

private final class DecryptingReader: ObjectReader {
  private static let sealedBytes = ChunkCipher.plainBytes + ChunkCipher.tagBytes

  private let input: BufferedReader
  private let name: String
  private let cipher: ChunkCipher
  private var isAtEnd = false

  init(_ input: BufferedReader, name: String, cipher: ChunkCipher) {
    self.input = input
    self.name = name
    self.cipher = cipher
  }

  func read() throws(TargetError) -> Bytes? {
    guard !isAtEnd else { return nil }
    let sealed = try input.take(Self.sealedBytes)
    let isLast = sealed.count < Self.sealedBytes
    guard let plain = cipher.open(sealed, isLast: isLast) else {
      throw TargetError(.damaged, "\(name) is damaged: it was changed, truncated or renamed")
    }
    isAtEnd = isLast
    return plain.isEmpty ? nil : plain
  }
}

/// Reads pieces of a chosen size from another reader.
private final class BufferedReader: ObjectReader {
  private let input: any ObjectReader
  private var buffer = Bytes()[...]

  init(_ input: any ObjectReader) { self.input = input }

  /// The next `count` bytes, or fewer at the end.
  func peek(_ count: Int) throws(TargetError) -> ArraySlice<UInt8> {
    while buffer.count < count, let more = try input.read() {
      buffer = (buffer.isEmpty ? more : Bytes(buffer) + more)[...]
    }
    return buffer.prefix(count)
  }

  func take(_ count: Int) throws(TargetError) -> ArraySlice<UInt8> {
    let taken = try peek(count)
    buffer = buffer.dropFirst(taken.count)
    return taken
  }

  func read() throws(TargetError) -> Bytes? {
    defer { buffer = [] }
    return buffer.isEmpty ? try input.read() : Bytes(buffer)
  }
}
