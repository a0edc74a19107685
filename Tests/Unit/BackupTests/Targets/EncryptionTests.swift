import ApusBase
import Testing

@testable import ApusBackup

@Suite final class EncryptionTests {
  private static let hexKey = Digest.hex(0..<32)
  private static let base64Key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
  private static let otherKey = Digest.hex(100..<132)
  private static let chunk = ChunkCipher.plainBytes

  private let scratch = ScratchFolder()

  private func open(keys: some Sequence<UInt8> = hexKey.utf8) throws -> any BackupTarget {
    try scratch.open(keyFile: try scratch.file("keys", keys))
  }

  private func stored(_ name: String) throws -> Bytes {
    try WholeFile.read("\(scratch.path)/backup/\(name)")
  }

  @Test(arguments: [0, 1, chunk - 1, chunk, chunk + 1, 17 * chunk, 17 * chunk + 5])
  func contentOfAnySizeComesBack(byteCount: Int) throws {
    let target = try open()
    let content = Bytes(repeatElement(Bytes("secret ".utf8), count: byteCount / 7 + 1).joined())
    let writer = try target.create("a")
    for start in stride(from: 0, to: byteCount, by: 100_000) {
      try writer.write(Bytes(content[start..<min(start + 100_000, byteCount)]))
    }
    try writer.finish()
    #expect(try target.contents(of: "a").equals(Bytes(content.prefix(byteCount))))
    #expect(try !stored("a").prefix(1000).contains("secret".utf8))
  }

  /// The sample was made with Python's `cryptography`, from the description of the format alone.
  @Test func formatOneOpens() throws {
    let sample = Array(
      """
      41505553454e430156a3cdc84f1a1f58202122232425262728292a2b2c2d2e2f30313233\
      3435363738393a3b3c3d3e3fb878273de267b35bf0162577153c54c3d0f7a1a8c46dec43
      """)
    let bytes = stride(from: 0, to: sample.count, by: 2).compactMap {
      UInt8(String(sample[$0...$0 + 1]), radix: 16)
    }
    try scratch.open().store(bytes, as: "a/b")
    #expect(try open().contents(of: "a/b") == Bytes("format 1".utf8))
  }

  @Test func equalContentIsEncryptedDifferently() throws {
    let target = try open()
    try target.store([1, 2, 3], as: "a")
    let first = try stored("a")
    try target.delete("a")
    try target.store([1, 2, 3], as: "a")
    #expect(try stored("a").suffix(19) != first.suffix(19))
  }

  @Test func everyChangeIsDetected() throws {
    let target = try open()
    try target.store(Bytes(repeating: 1, count: 2 * Self.chunk), as: "a")
    let (whole, header, sealed) = (try stored("a"), 48, Self.chunk + 16)
    let (first, second) = (
      whole[header..<header + sealed], whole[(header + sealed)...].prefix(sealed)
    )
    var variants = [whole + [0], whole[..<header] + second + first + whole.suffix(16)].map {
      Bytes($0)
    }
    variants += [10, header, header + sealed, whole.count - 16, whole.count - 1].map {
      Bytes(whole.prefix($0))
    }
    for offset in [7, 16, header - 1, header, header + sealed - 1, whole.count - 1] {
      variants.append(whole)
      variants[variants.count - 1][offset] ^= 4
    }
    for (index, variant) in variants.enumerated() {
      _ = try scratch.file("backup/a", variant)
      #expect(targetError { try target.contents(of: "a") }?.kind == .damaged, "variant \(index)")
    }
    _ = try scratch.file("backup/renamed", whole)
    #expect(targetError { try target.contents(of: "renamed") }?.kind == .damaged)
  }

  @Test func theFirstKeyEncryptsAndAllDecrypt() throws {
    try open().store([1], as: "old")
    let rotated = try open(keys: "\(Self.otherKey)\n\(Self.hexKey)\n".utf8)
    try rotated.store([2], as: "new")
    #expect(try rotated.contents(of: "old") == [1])
    #expect(try open(keys: Self.otherKey.utf8).contents(of: "new") == [2])
    #expect(targetError { try open().contents(of: "new") }?.kind == .wrongKey)
    #expect(targetError { try scratch.open().contents(of: "new") }?.kind == .wrongKey)
  }

  @Test func aPlainFileIsAcceptedOnlyOnRequest() throws {
    try scratch.open().store([1], as: "plain")
    #expect(targetError { try open().contents(of: "plain") }?.kind == .wrongKey)
    let lenient = try open(keys: "allow-unencrypted\n\(Self.hexKey)".utf8)
    #expect(try lenient.contents(of: "plain") == [1])
    try lenient.store([2], as: "new")
    #expect(try open().contents(of: "new") == [2])
  }

  @Test func keyFilesInOrdinaryFormsWork() throws {
    try open().store([1], as: "a")
    let forms: [Bytes] = [
      Bytes("\u{FEFF}# March\r\n\r\n  \(Self.hexKey.uppercased())  # current\r\n".utf8),
      Bytes("\"\(Self.base64Key)\"\n".utf8),
      Bytes("# März\n\(Self.hexKey)".utf8),
      [0xff, 0xfe] + "\(Self.hexKey)\r\n".utf8.flatMap { [$0, 0] },
    ]
    for form in forms { #expect(try open(keys: form).contents(of: "a") == [1]) }
    let latin = Bytes("# M".utf8) + [0xe4] + "rz\n\(Self.hexKey)".utf8
    #expect(
      targetError { try open(keys: latin) }?.description.hasSuffix("Save it as UTF-8") == true)
    try open(keys: 200..<232).store([2], as: "raw")
    #expect(try open(keys: Digest.hex(200..<232).utf8).contents(of: "raw") == [2])
  }

  @Test(arguments: ["", "allow-unencrypted", "hunter22hunter22hunter22hunter22", hexKey + "0"])
  func aBadKeyFileIsRefusedWithoutItsContent(text: String) {
    let error = targetError { try open(keys: text.utf8) }
    #expect(error?.kind == .invalid)
    #expect(error?.description.contains("openssl rand") == true)
    #expect(text.isEmpty || error?.description.contains(text) == false)
  }
}
