import ApusBase

/// One JSON object of the audit log, which begins with the present time in UTC.
///
/// Unlike ``LogLineEncoder``, it takes texts as bytes and has no generic methods, which would not be
/// specialised in other modules. It runs once per request.
public struct AuditLine {
  /// Longer keys and names are cut. The shorter limit applies in a brief line, and after `longBytes`.
  private static let textBytesMax = (full: 4096, short: 256)
  private static let longBytes = 256 << 10
  /// Once a brief line has this length, its list takes no more elements.
  private static let briefBytes = 2048

  private let isBrief: Bool
  private let time: LogTime
  private var bytes: Bytes
  private var isTruncated = false

  /// - Parameter isBrief: for a call without effect, which anybody can make. Other lines list every
  ///   key, or a client could hide a change behind many others.
  public init(isBrief: Bool = false) {
    self.isBrief = isBrief
    let (seconds, attoseconds) = WallClock.now.components
    time = LogTime(seconds: seconds, nanoseconds: Int32(attoseconds / 1_000_000_000))
    var encoder = LogLineEncoder(format: .json, capacity: 512)
    encoder.raw(#"{"time":""# as StaticString)
    encoder.timestamp(time)
    encoder.endQuoted()
    bytes = encoder.takeBytes()
  }

  public mutating func add(_ name: StaticString, _ value: Int64) {
    begin(name)
    var digits = String(value)
    digits.withUTF8 { bytes.append(contentsOf: $0) }
  }

  public mutating func add(_ name: StaticString, _ value: Bool) {
    begin(name)
    raw(value ? "true" : "false")
  }

  public mutating func add(_ name: StaticString, _ text: String) {
    var text = text
    text.withUTF8 { add(name, buffer: $0) }
  }

  /// Bytes that are not UTF-8 also get the field `NAME-base64`, because JSON cannot hold them.
  public mutating func add(_ name: StaticString, bytes text: [UInt8]) {
    text.withUnsafeBufferPointer { add(name, buffer: $0) }
  }

  /// Adds a list of objects. `fields` adds the fields of the object with the given index.
  public mutating func add(_ name: StaticString, count: Int, fields: (inout AuditLine, Int) -> Void)
  {
    begin(name)
    raw("[")
    for index in 0..<count {
      guard !isBrief || bytes.count < Self.briefBytes else {
        isTruncated = true
        break
      }
      raw(index == 0 ? "{" : ",{")
      fields(&self, index)
      raw("}")
    }
    raw("]")
  }

  mutating func finished() -> LogLine {
    if isTruncated { add("truncated", true) }
    raw("}\n")
    return LogLine(bytes: bytes, level: .info, time: time)
  }

  private mutating func add(_ name: StaticString, buffer: UnsafeBufferPointer<UInt8>) {
    let isShort = isBrief || bytes.count >= Self.longBytes
    let limit = isShort ? Self.textBytesMax.short : Self.textBytesMax.full
    let text = UnsafeBufferPointer(rebasing: buffer.prefix(limit))
    if text.count < buffer.count { isTruncated = true }
    begin(name)
    if text.allSatisfy(Self.needsNoEscape) {
      bytes.append(UInt8(ascii: "\""))
      bytes.append(contentsOf: text)
      return bytes.append(UInt8(ascii: "\""))
    }
    let decoded = String(decoding: text, as: UTF8.self)
    JSONValue.append(quoting: decoded, to: &bytes)
    if !decoded.utf8.elementsEqual(text) {
      bytes += #","\#(name)-base64":"\#(Bytes(text).base64)""#.utf8
    }
  }

  private static func needsNoEscape(_ byte: UInt8) -> Bool {
    byte >= 0x20 && byte < 0x7f && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
  }

  private mutating func begin(_ name: StaticString) {
    // Appending a single byte costs a fraction of appending a sequence.
    if bytes.last != UInt8(ascii: "{") { bytes.append(UInt8(ascii: ",")) }
    bytes.append(UInt8(ascii: "\""))
    raw(name)
    bytes.append(UInt8(ascii: "\""))
    bytes.append(UInt8(ascii: ":"))
  }

  private mutating func raw(_ text: StaticString) {
    text.withUTF8Buffer { bytes.append(contentsOf: $0) }
  }
}
