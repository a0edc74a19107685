// Entries of the log, for people and as JSON.

import ApusBase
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
    let position: JSONValue = ["index": .int(entry.index), "term": .int(entry.term)]
    return position.appending(content).goText
  }

  private var content: JSONValue {
    switch entry.kind {
    case .configurationChange:
      guard let change = try? ConfChange(decoding: entry.data) else { return [:] }
      let context = String(decoding: change.context, as: UTF8.self)
      return [
        "type": .string("\(change.kind)"), "member": .string(change.nodeID.hex),
        "context": context.isEmpty ? nil : .verbatim(context),
      ]
    case .configurationChangeV2: return ["type": .string("configurationChangeV2")]
    case .normal:
      switch try? EntryPayload(entry.data) {
      case .empty: return ["type": .string("empty")]
      case .request(let envelope): return content(of: envelope)
      case .legacy(let request):
        return [
          "type": .string("legacy"), "path": .string(request.path), "value": .string(request.value),
        ]
      case nil: return ["type": .string("unreadable")]
      }
    }
  }

  private func content(of envelope: InternalRequestEnvelope) -> JSONValue {
    guard let kind = envelope.kind else { return ["type": .string("field \(envelope.field)")] }
    let isAboutUsers = (1000..<1300).contains(kind.rawValue)
    let request =
      isAboutUsers
      ? nil : try? Etcdserverpb_InternalRaftRequest(serializedBytes: entry.data).jsonString()
    return ["type": .string("\(kind)"), "request": request.map(JSONValue.verbatim)]
  }
}
