// ls

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum ListCommand {
  static let spec = CommandSpec(
    "ls", "[options] [prefix]", "Lists one level of keys, with the number of keys in each entry",
    examples: ["ls", "ls /registry/pods/"], group: .keyValue,
    flags: [FlagSpec("rev", .int64, "0", "list the keys as they were at this revision")],
    needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count <= 1 else { throw .badArguments("ls takes at most one prefix") }
    let session = try await call.connect()
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    let prefix = Data(RawText.bytes(call.positionals.first ?? ""))
    let revision = max(call.flags.int64("rev"), 0)
    try await reporting { () async throws(EtcdClientError) in
      let total = try await session.client.count(prefix: prefix, revision: revision).count
      let progress = ProgressBar("listing", total: Int(total), besideOutputOf: call.console)
      defer { progress.clear() }
      var walk = LevelWalk(session.client, prefix: prefix, revision: revision)
      while let entries = try await walk.nextPage() {
        var text = TextBuffer()
        for entry in entries { text.line(line(entry, countWidth: String(total).count, session)) }
        call.console.write(text.bytes)
        progress.advance(entries.reduce(0) { $0 + Int($1.count) })
      }
    }
  }

  private static func line(_ entry: LevelWalk.Entry, countWidth: Int, _ session: Session) -> String
  {
    if session.format == .json {
      let name = KeyLine.member(entry.isPrefix ? "prefix" : "key", entry.name)
      return JSONValue.object([name, .init("count", .int(entry.count))]).compactText
    }
    let name =
      session.isHex ? String(decoding: Shown.escaped(entry.name), as: UTF8.self) : shown(entry.name)
    return String(entry.count).padded(to: countWidth, .right) + "  " + name
  }

  /// Quoted if it has escapes or spaces at an end, so that no name looks like another or like two.
  private static func shown(_ name: Data) -> String {
    let quoted = GoText.quote(name)
    let isPlain =
      quoted.utf8.count == name.count + 2 && ![name.first, name.last].contains(UInt8(ascii: " "))
    return isPlain ? String(decoding: name, as: UTF8.self) : quoted
  }
}
