// Entries of the log, for people and as JSON.

import ApusBase
import ApusCommandKit
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// One line about an entry. What users and roles send is left out, for it holds passwords.
struct EntryLine {
  let entry: Entry

  /// `index TAB term TAB what it does`.
  var text: String { "\(entry.index)\t\(entry.term)\t\(action)" }

  private var action: String {
    switch entry.kind {
    case .configurationChange:
      guard let change = try? ConfChange(decoding: entry.data) else { return "unreadable" }
      let context = String(decoding: change.context, as: UTF8.self)
      return "\(change.kind) \(change.nodeID.hex) \(context)"
    case .configurationChangeV2: return "joint configuration change"
    case .normal:
      switch try? EntryPayload(entry.data) {
      case .empty: return "begins term \(entry.term)"
      case .request: return RequestText.entry(entry)
      case .legacy(let request): return "\(request.method) \(request.path) \(request.value)"
      case nil: return "unreadable"
      }
    }
  }

  var json: String {
    var object = JSONObject()
    object.number("index", entry.index)
    object.number("term", entry.term)
    switch entry.kind {
    case .configurationChange:
      if let change = try? ConfChange(decoding: entry.data) {
        object.string("type", "\(change.kind)")
        object.string("member", change.nodeID.hex)
        if !change.context.isEmpty {
          object.raw("context", String(decoding: change.context, as: UTF8.self))
        }
      }
    case .configurationChangeV2: object.string("type", "configurationChangeV2")
    case .normal:
      switch try? EntryPayload(entry.data) {
      case .empty: object.string("type", "empty")
      case .request(let envelope): add(envelope, to: &object)
      case .legacy(let request):
        object.string("type", "legacy")
        object.string("path", request.path)
        object.string("value", request.value)
      case nil: object.string("type", "unreadable")
      }
    }
    return object.closed
  }

  private func add(_ envelope: InternalRequestEnvelope, to object: inout JSONObject) {
    guard let kind = envelope.kind else {
      return object.string("type", "field \(envelope.field)")
    }
    object.string("type", "\(kind)")
    let isAboutUsers = (1000..<1300).contains(kind.rawValue)
    guard !isAboutUsers,
      let message = try? Etcdserverpb_InternalRaftRequest(serializedBytes: entry.data),
      let json = try? message.jsonString()
    else { return }
    object.raw("request", json)
  }
}
