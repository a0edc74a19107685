import ApusBase
import ApusCommandKit
import ApusKeyValueJSON
import EtcdAPI
import FoundationEssentials

/// A key-value pair as a line of JSON that a person can edit. ``KeyFileReader`` reads it back.
enum KeyLine {
  /// The only field of the line with which a failed `export` ends.
  static let failureField = "incomplete"

  static func encode(_ pair: Mvccpb_KeyValue) -> Bytes {
    var members = [EditableJSON.member("key", pair.key), EditableJSON.member("value", pair.value)]
    // A string, because JavaScript and older releases of jq round numbers above 2^53.
    if pair.lease != 0 { members.append(.init("lease", .string(Shown.lease(pair.lease)))) }
    return JSONValue.object(members).encoded
  }
}
