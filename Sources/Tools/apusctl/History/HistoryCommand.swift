// history

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum HistoryCommand {
  static let spec = CommandSpec(
    "history", "[options] <key>", "Lists a key's revisions, newest first, with what each changed",
    examples: ["history /config/app", "history /config/app --rev 41 --limit 0"],
    details: """
      Lists a key's revisions, newest first, with the lines that each has changed. The list ends
      where the key was created, or at the last compaction.

      For a deleted key, it begins with the last deletion.
      """,
    group: .keyValue,
    flags: [
      FlagSpec("limit", .int64, "10", "maximum number of revisions; 0 means all"),
      FlagSpec("rev", .int64, "0", "begin with the key as it was at this revision"),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else { throw .badArguments("history needs one key") }
    let session = try await call.connect()
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    let history = KeyHistory(key: Data(RawText.bytes(call.positionals[0])), client: session.client)
    let (start, limit) = (max(0, call.flags.int64("rev")), call.flags.int64("limit"))
    let end = try await reporting { () async throws(EtcdClientError) in
      try await show(history, from: start, limit: limit > 0 ? limit : .max, session)
    }
    if session.format == .json {
      session.console.printError(end)
    } else {
      session.console.print(end)
    }
  }

  /// Returns the sentence that says why the list ends.
  private static func show(
    _ history: KeyHistory, from start: Int64, limit: Int64, _ session: Session
  ) async throws(EtcdClientError) -> String {
    var (next, revision) = try await history.pair(at: start)
    if next == nil {
      guard let deletion = try await lastDeletion(in: history, through: revision) else {
        let state = start == 0 ? "does not exist" : "did not exist at revision \(start)"
        return "The key \(state), and was not deleted since the last compaction."
      }
      let json: JSONValue = ["revision": .int(deletion), "deleted": .bool(true)]
      session.console.print(
        session.format == .json ? json.compactText : "revision \(deletion): deleted", .bold)
      next = try await history.pair(before: deletion)
    }
    var left = limit
    while let pair = next {
      guard left > 0 else { return "For earlier revisions, add --rev \(pair.modRevision)." }
      let isFirst = pair.modRevision == pair.createRevision
      next = isFirst ? nil : try await history.pair(before: pair.modRevision)
      print(pair, after: next, session)
      if isFirst {
        return
          "The key was created at revision \(pair.modRevision). If it was deleted before that, "
          + "--rev \(pair.modRevision - 1) shows more."
      }
      left -= 1
    }
    return "Earlier revisions have been compacted."
  }

  private static func lastDeletion(in history: KeyHistory, through revision: Int64)
    async throws(EtcdClientError) -> Int64?
  {
    do { return try await history.lastDeletion(through: revision) } catch {
      guard error.code == .deadlineExceeded else { throw error }
      throw EtcdClientError(
        .aborted,
        "the key does not exist, and the search for its deletion did not end in time. Raise "
          + "--command-timeout, or give --rev. Through etcd's proxy, the search never ends")
    }
  }

  private static func print(
    _ pair: Mvccpb_KeyValue, after older: Mvccpb_KeyValue?, _ session: Session
  ) {
    let changes = LineDifference.lines(
      from: older.map { lines($0.value, session) } ?? [], to: lines(pair.value, session))
    guard session.format != .json else {
      return session.console.print(
        JSONValue.object([
          .init("revision", .int(pair.modRevision)), .init("version", .int(pair.version)),
          KeyLine.member("value", pair.value), .init("changes", .strings(changes)),
        ]).compactText)
    }
    let lease = pair.lease == 0 ? "" : ", lease \(Shown.lease(pair.lease))"
    let size = NumberText.size(Int64(pair.value.count))
    session.console.print(
      "revision \(pair.modRevision): version \(pair.version), \(size)\(lease)", .bold)
    if changes.isEmpty {
      session.console.print(pair.value == older?.value ? "  (the same value)" : "  (the same JSON)")
    }
    for line in changes {
      session.console.print(line, line.hasPrefix("+") ? .green : line.hasPrefix("-") ? .red : nil)
    }
  }

  /// JSON is laid out with one field on each line, so that a small change stays small.
  private static func lines(_ value: Data, _ session: Session) -> [String] {
    if session.isHex { return [String(decoding: Shown.escaped(value), as: UTF8.self)] }
    let json = String(validating: value, as: UTF8.self).flatMap(JSONValue.init(parsing:))
    let text = json.map { Bytes($0.prettyText().utf8) } ?? TerminalSafety.escaped(Bytes(value))
    return text.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
  }
}
