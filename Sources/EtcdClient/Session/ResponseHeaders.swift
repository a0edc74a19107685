// What the header blocks of answers say of a call's outcome.

import ApusBase
import ApusHTTP
import CApusNGHTTP2
import Glibc

/// Reads the header blocks of a connection's responses.
struct ResponseHeaders: ~Copyable {
  /// What a block says that matters; nil = nothing.
  struct Outcome {
    var code: Int?
    var text: StatusText?
    var httpStatus: Int?
    var isGRPC = false
  }

  /// The words of a failure. As one reference, they cost a successful call next to nothing.
  final class StatusText {
    var message = ""
    var hint: String?
    var details: String?
  }

  private static let knownMax = 8

  private let inflater: OpaquePointer
  /// Blocks that only name entries of the table, and so mean the same until another changes it.
  /// Most answers are made of two.
  private var known: [(block: UInt64, outcome: Outcome)] = []

  /// Precondition: memory is available.
  init() {
    var made: OpaquePointer?
    nghttp2_hd_inflate_new(&made)
    guard let made else { preconditionFailure("out of memory for a header table") }
    inflater = made
  }

  deinit { nghttp2_hd_inflate_del(inflater) }

  /// Returns nil for bytes that are no header block.
  mutating func read(_ block: UnsafeRawBufferPointer) -> Outcome? {
    guard let key = Self.key(of: block) else {
      known = []
      return inflate(block)
    }
    if let place = known.firstIndex(where: { $0.block == key }) { return known[place].outcome }
    guard let outcome = inflate(block) else { return nil }
    if known.count < Self.knownMax { known.append((key, outcome)) }
    return outcome
  }

  /// A number for a block of a few single bytes that name entries.
  private static func key(of block: UnsafeRawBufferPointer) -> UInt64? {
    guard block.count < 8 else { return nil }
    var key: UInt64 = 0
    for byte in block {
      guard byte >= 0x80, byte != 0xff else { return nil }
      key = key << 8 | UInt64(byte)
    }
    return key
  }

  private func inflate(_ block: UnsafeRawBufferPointer) -> Outcome? {
    var outcome = Outcome()
    var at = 0
    while true {
      var field = nghttp2_nv()
      var flags: Int32 = 0
      let start = block.baseAddress?.assumingMemoryBound(to: UInt8.self)
      let used = nghttp2_hd_inflate_hd2(
        inflater, &field, &flags, start.map { $0 + at }, block.count - at, 1)
      guard used >= 0 else { return nil }
      at += used
      if flags & Int32(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 { outcome.note(field) }
      if flags & Int32(NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
        nghttp2_hd_inflate_end_headers(inflater)
        return outcome
      }
      if used == 0, flags & Int32(NGHTTP2_HD_INFLATE_EMIT.rawValue) == 0 { return nil }
    }
  }
}

extension ResponseHeaders.Outcome {
  fileprivate mutating func note(_ field: nghttp2_nv) {
    func isNamed(_ name: StaticString) -> Bool {
      field.namelen == name.utf8CodeUnitCount
        && memcmp(field.name, name.utf8Start, field.namelen) == 0
    }
    let value = UnsafeBufferPointer(start: field.value, count: field.valuelen)
    var string: String { String(decoding: value, as: UTF8.self) }
    if isNamed("grpc-status") { code = Int(string) ?? StatusCode.unknown.rawValue }
    if isNamed("grpc-message"), !value.isEmpty { makeText().message = PercentCoding.decode(value) }
    if isNamed("apus-hint") { makeText().hint = string }
    if isNamed("grpc-status-details-bin") { makeText().details = string }
    if isNamed(":status") { httpStatus = Int(string) ?? 0 }
    if isNamed("content-type") { isGRPC = string.hasPrefix("application/grpc") }
  }

  private mutating func makeText() -> ResponseHeaders.StatusText {
    let made = text ?? ResponseHeaders.StatusText()
    text = made
    return made
  }
}
