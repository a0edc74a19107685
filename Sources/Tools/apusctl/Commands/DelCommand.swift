// del

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum DelCommand {
  static let flags: [FlagSpec] = [
    .toggle("prefix", "delete all keys that begin with the argument"),
    .toggle("from-key", "delete this key and all that sort after it"),
    .toggle("prev-kv", "print the keys and values that were deleted"),
    .toggle("range", "confirm that a range is meant, and skip the warning"),
  ]

  static let spec = CommandSpec(
    "del", "[options] <key> [range_end]",
    "Deletes a key, or the keys from it up to but excluding range_end",
    examples: ["del /app/colour", "del --prefix /app/"],
    group: .keyValue, flags: flags, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let request = try request(call.positionals, call.flags)
    await warn(call.positionals, call.flags, call.console)
    let session = try await call.connect()
    let response = try await reporting { () async throws(EtcdClientError) in
      try await session.client.deleteRange(request)
    }
    try session.show(
      simple: { $0.deleteRange(response) }, json: { JSONPrinter.deleteRange(response) },
      fields: { $0.deleteRange(response) }, protobuf: response)
  }

  static func request(
    _ words: [String], _ flags: FlagValues
  ) throws(CommandFailure) -> Etcdserverpb_DeleteRangeRequest {
    guard (1...2).contains(words.count) else {
      throw .badArguments(
        "del command needs one argument as key and an optional argument as range_end")
    }
    if flags.bool("prefix"), flags.bool("from-key") {
      throw .badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
    }
    if words.count > 1, flags.bool("prefix") || flags.bool("from-key") {
      throw .badArguments(
        "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
    }
    var request = Etcdserverpb_DeleteRangeRequest()
    (request.key, request.rangeEnd) = KeyRange.resolve(
      key: words[0], end: words.count > 1 ? words[1] : nil, isPrefix: flags.bool("prefix"),
      isFromKey: flags.bool("from-key"))
    request.prevKv = flags.bool("prev-kv")
    return request
  }

  /// A second word is easily meant as a second key: two seconds to think again.
  static func warn(_ words: [String], _ flags: FlagValues, _ console: Console) async {
    guard words.count > 1, !flags.bool("range") else { return }
    console.printError(
      "Warning: Keys between \(GoText.quote(words[0])) and \(GoText.quote(words[1])) will be "
        + "deleted. Please interrupt the command within next 2 seconds to cancel. You can provide "
        + "`--range` flag to avoid the delay.")
    try? await Task.sleep(for: .seconds(2))
  }
}
