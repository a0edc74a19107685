import ApusBase
import ApusCommandKit
import EtcdAPI
import FoundationEssentials

/// A key-value pair as a line of JSON that a person can edit. ``KeyFileReader`` reads it back.
enum KeyLine {
  /// Ends the name of a field that holds binary data.
  static let base64Suffix = "_base64"

  /// The only field of the line with which a failed `export` ends.
  static let failureField = "incomplete"

  static func encode(_ pair: Mvccpb_KeyValue) -> Bytes {
    var members = [member("key", pair.key), member("value", pair.value)]
    // A string, because JavaScript and older releases of jq round numbers above 2^53.
    if pair.lease != 0 { members.append(.init("lease", .string(Shown.lease(pair.lease)))) }
    return JSONValue.object(members).encoded
  }

  static func member(_ name: String, _ data: Data) -> JSONValue.Member {
    let bytes = Bytes(data)
    guard !bytes.contains(where: { $0 < 0x20 && $0 != 0x09 && $0 != 0x0a && $0 != 0x0d }),
      let text = String(validating: bytes, as: UTF8.self)
    else { return .init(name + base64Suffix, .base64(bytes)) }
    return .init(name, bytes.allSatisfy { $0 < 0x7f } ? .string(text) : .verbatim(quoted(text)))
  }

  /// Also escapes the characters that a terminal obeys, or that an editor hides or rewrites.
  private static func quoted(_ text: String) -> String {
    JSONValue.quoted(text).unicodeScalars.reduce(into: "") { result, scalar in
      switch scalar.properties.generalCategory {
      case .control, .format, .lineSeparator, .paragraphSeparator:
        for unit in scalar.utf16 { result += "\\u" + NumberText.padded(unit, 4, radix: 16) }
      default: result.unicodeScalars.append(scalar)
      }
    }
  }
}
