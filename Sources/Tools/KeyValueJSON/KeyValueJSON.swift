package import ApusBase
package import EtcdAPI
import FoundationEssentials

/// Writes keys and values as etcdctl's JSON. A range can have a million of them, so this needs no
/// tree of values, and has a module that is optimised in every build.
package enum KeyValueJSON {
  private static let pieceBytes = 64 << 10

  /// Appends an array. Whenever `text` has grown long, `write` gets it, and it is emptied.
  package static func append(
    _ keyValues: [Mvccpb_KeyValue], to text: inout Bytes, write: (Bytes) -> Void
  ) {
    text.append(literal: "[")
    for (index, keyValue) in keyValues.enumerated() {
      if index > 0 { text.append(literal: ",") }
      append(keyValue, to: &text)
      guard text.count >= pieceBytes else { continue }
      write(text)
      text.removeAll(keepingCapacity: true)
    }
    text.append(literal: "]")
  }

  package static func append(_ keyValue: Mvccpb_KeyValue, to text: inout Bytes) {
    let start = text.count
    func begin(_ name: StaticString) {
      text.append(literal: text.count == start ? "{\"" : ",\"")
      text.append(literal: name)
      text.append(literal: "\":")
    }
    func add(_ name: StaticString, _ number: Int64) {
      guard number != 0 else { return }
      begin(name)
      text += String(number).utf8
    }
    func add(_ name: StaticString, _ data: Data) {
      guard !data.isEmpty else { return }
      begin(name)
      text.append(literal: "\"")
      data.withUnsafeBytes { text.append(base64: $0) }
      text.append(literal: "\"")
    }
    add("key", keyValue.key)
    add("create_revision", keyValue.createRevision)
    add("mod_revision", keyValue.modRevision)
    add("version", keyValue.version)
    add("value", keyValue.value)
    add("lease", keyValue.lease)
    text.append(literal: text.count == start ? "{}" : "}")
  }
}
