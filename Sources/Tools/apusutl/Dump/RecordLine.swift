// Entries of the store's tables, for people and as JSON.

import ApusBase
import ApusCommandKit
import ApusStorage
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// One line about an entry of a table. Password hashes are left out.
struct RecordLine {
  let table: BackendBucket
  let key: UnsafeRawBufferPointer
  let value: UnsafeRawBufferPointer

  /// `table TAB key TAB value`; keys of clients have their revision in front.
  var text: String {
    switch table {
    case .key:
      guard let (revision, isTombstone) = RevisionKey.parse(key),
        let fields = try? StoredKeyValue(parsing: value)
      else { return plain(value) }
      let name = GoText.quote(value[fields.key])
      let change =
        isTombstone ? "delete \(name)" : "put \(name) \(GoText.quote(value[fields.value]))"
      let lease = fields.lease == 0 ? "" : " lease \(Shown.lease(fields.lease))"
      return "key\t\(revision.main)/\(revision.sub)\t\(change)\(lease)"
    case .authUsers: return user.map { "authUsers\t\($0.name)\t\($0.roles)" } ?? plain(value)
    default: return plain(value)
    }
  }

  private func plain(_ value: UnsafeRawBufferPointer) -> String {
    "\(table.name)\t\(GoText.quote(key))\t\(GoText.quote(value))"
  }

  private var user: (name: String, roles: String)? {
    guard let user = try? Authpb_User(serializedBytes: Bytes(value)) else { return nil }
    return (GoText.quote(user.name), user.roles.joined(separator: ","))
  }

  /// Bytes are in base64.
  var json: String {
    let name: JSONValue = ["table": .string("\(table.name)")]
    return name.appending(content).goText
  }

  private var content: JSONValue {
    if table == .key, let (revision, isTombstone) = RevisionKey.parse(key),
      let fields = try? StoredKeyValue(parsing: value)
    {
      return [
        "revision": .int(revision.main),
        "sub": .int(revision.sub),
        "deleted": .bool(isTombstone).unlessEmpty,
        "key": .base64(value[fields.key]),
        "create_revision": .int(fields.createRevision).unlessEmpty,
        "version": .int(fields.version).unlessEmpty,
        "value": .base64(value[fields.value]).unlessEmpty,
        "lease": .int(fields.lease).unlessEmpty,
      ]
    }
    if table == .authUsers, let user { return ["key": .base64(key), "roles": .string(user.roles)] }
    return ["key": .base64(key), "value": .base64(value).unlessEmpty]
  }
}
