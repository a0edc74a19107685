import ApusBackup
import ApusBase
import ApusCommandKit

enum AuditCommand {
  static let spec = CommandSpec(
    "audit", "<key> <file>...", "Follows a key through audit logs, and says who deleted it",
    details: "Give it the files of all members, in any order. They may be compressed with gzip.\n"
      + "Fails unless the files prove that the key was deleted, or existed until their end.",
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count >= 2 else {
      throw .badArguments("audit needs a key, and the audit log files of all members")
    }
    let isJSON = try call.wantsJSON()
    var search = AuditSearch(key: RawText.bytes(call.positionals[0]))
    for path in call.positionals.dropFirst() {
      let damaged = try AuditFile.read(path) { search.add($0) }
      if damaged > 0 {
        call.console.printError("\(path.printable): skipped damaged lines: \(damaged)")
      }
    }
    let trail = KeyTrail(search)
    if isJSON {
      for step in trail.steps { call.console.print(step.json.compactText) }
    } else if !trail.steps.isEmpty {
      let header = ["REVISION", "TIME", "CHANGE", "USER", "ADDRESS", "METHOD"]
      let rows = [header] + trail.steps.map(\.cells)
      let columns = TextColumns(rows)
      for row in rows {
        let cells: [String] = columns.align(row, .left).dropLast() + row.suffix(1)
        call.console.print(cells.joined(separator: "  "))
      }
    }
    let answer = try trail.answer()
    if isJSON { call.console.printError(answer) } else { call.console.print(answer) }
  }
}

extension AuditStep {
  private var change: String { isDeletion ? "delete" : "put" }

  static func shown(_ text: String) -> String {
    text.isEmpty ? "-" : KeyChange.cell(Bytes(text.utf8))
  }

  fileprivate var cells: [String] {
    let texts = [time, isCertain ? change : change + "?", user, address, method]
    return [revision.map { "\($0)" } ?? "?"] + texts.map(Self.shown)
  }

  fileprivate var json: JSONValue {
    [
      "revision": revision.map { JSONValue.int($0) }, "time": .string(time),
      "change": .string(change), "certain": .bool(isCertain), "user": .string(user),
      "address": .string(address), "method": .string(method), "lease": lease.map(JSONValue.string),
    ]
  }
}
