package import ApusBase
package import FoundationEssentials

/// Writes a key or a value as JSON that a person can edit: as text if it is text, or else as base64.
package enum EditableJSON {
  /// Ends the name of a field that holds binary data.
  package static let base64Suffix = "_base64"

  package static func member(_ name: String, _ data: Data) -> JSONValue.Member {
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
