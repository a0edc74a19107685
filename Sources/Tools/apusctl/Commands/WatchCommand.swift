// watch

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

enum WatchCommand {
  static let flags: [FlagSpec] = [
    .toggle("interactive", short: "i", "read requests from standard input"),
    .toggle("prefix", "watch all keys that begin with the argument"),
    .toggle("prev-kv", "also print the value before each change"),
    .toggle(
      "progress-notify", "report the current revision from time to time while nothing changes"),
    FlagSpec("rev", .int64, "0", "begin with the changes of this revision"),
  ]

  static let spec = CommandSpec(
    "watch", "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    "Prints changes to keys as they happen",
    examples: ["watch --prefix /app/", "watch /app/config -- ./reload.sh"],
    details: """
      Prints changes to keys as they happen.

      The command after '--' is run once per event, with ETCD_WATCH_REVISION,
      ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its environment. The key and
      the range end may also come from ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.

      In interactive mode, each line of standard input is a request: either 'watch' with flags, key
      and command as above, or 'progress', which requests a progress notification.
      """,
    group: .keyValue, flags: flags, action: run)

  private static let keyVariable = "ETCDCTL_WATCH_KEY"
  private static let endVariable = "ETCDCTL_WATCH_RANGE_END"
  static let variables = [keyVariable, endVariable]

  /// What is watched, and what is run for each event.
  struct Target: Equatable {
    var key: String
    var end: String?
    var command: [String] = []
  }

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    if call.flags.bool("interactive") { return try await InteractiveWatch.run(call) }
    let target = try target(
      call.positionals, dashIndex: call.dashIndex, environment: call.environment)
    let request = try request(target, call.flags)
    let session = try await call.connect(knownVariables: variables)
    let stream = try await reporting { () async throws(EtcdClientError) in
      try session.client.watch(request, requireLeader: true)
    }
    try await follow(stream, target.command, session)
    throw CommandFailure(
      CommandFailure.Code.interrupted, "watch is canceled by the server")
  }

  static func request(
    _ target: Target, _ flags: FlagValues
  ) throws(CommandFailure) -> Etcdserverpb_WatchCreateRequest {
    let isPrefix = flags.bool("prefix")
    if isPrefix, target.end != nil {
      throw .badArguments("`range_end` and `--prefix` are mutually exclusive")
    }
    var request = Etcdserverpb_WatchCreateRequest()
    (request.key, request.rangeEnd) = KeyRange.resolve(
      key: target.key, end: target.end, isPrefix: isPrefix, isFromKey: false)
    request.startRevision = flags.int64("rev")
    request.prevKv = flags.bool("prev-kv")
    request.progressNotify = flags.bool("progress-notify")
    return request
  }

  /// Takes the words apart.
  ///
  /// - Throws: exit code 128.
  static func target(
    _ words: [String], dashIndex: Int?, environment: [String: String]
  ) throws(CommandFailure) -> Target {
    let keys = Array(words[..<(dashIndex ?? words.count)])
    let command = Array(words[(dashIndex ?? words.count)...])
    let key = environment[keyVariable] ?? ""
    let end = environment[endVariable] ?? ""
    if key.isEmpty, !end.isEmpty {
      throw .badArguments("\(keyVariable) is empty but got \(endVariable)=\(GoText.quote(end))")
    }
    if dashIndex != nil, command.isEmpty {
      throw .badArguments("bad number of arguments (found separator --, but no commands)")
    }
    guard key.isEmpty else {
      guard keys.isEmpty else {
        throw .badArguments("bad number of arguments (found conflicting environment key)")
      }
      return Target(key: key, end: end.isEmpty ? nil : end, command: command)
    }
    guard let first = keys.first else { throw .badArguments("bad number of arguments") }
    return Target(key: first, end: keys.count == 2 ? keys[1] : nil, command: command)
  }

  /// Prints responses, and runs the command for their events, until the server ends the watch.
  static func follow(
    _ stream: WatchStream, _ command: [String], _ session: Session
  ) async throws(CommandFailure) {
    let console = session.console
    while let response = await next(stream, console) {
      if response.canceled {
        console.printError("watch was canceled (\(reason(response)))")
        if session.format == .json { console.print(JSONPrinter.watch(response).goText) }
        return
      }
      if response.events.isEmpty { console.print("progress notify: \(response.header.revision)") }
      try session.show(
        simple: { $0.watch(response) }, json: { JSONPrinter.watch(response) },
        fields: { $0.watch(response) }, protobuf: response)
      guard !command.isEmpty else { continue }
      for event in response.events {
        let end = Subprocess.run(
          command, variables: variables(event, revision: response.header.revision),
          replacesInherited: true)
        guard let reason = end.failure else { continue }
        let words = command.map(GoText.quote).joined(separator: " ")
        console.printError("command [\(words)] error (\(reason))")
        throw CommandFailure(CommandFailure.Code.error, nil)
      }
    }
  }

  private static func next(
    _ stream: WatchStream, _ console: Console
  ) async -> Etcdserverpb_WatchResponse? {
    do throws(EtcdClientError) {
      return try await stream.next()
    } catch {
      console.printError("watch was canceled (\(error))")
      return nil
    }
  }

  static func reason(_ response: Etcdserverpb_WatchResponse) -> String {
    if response.compactRevision != 0 { return EtcdError.compacted.message }
    return response.cancelReason.isEmpty ? EtcdError.watchCanceled.message : response.cancelReason
  }

  /// What the command learns about an event.
  static func variables(_ event: Mvccpb_Event, revision: Int64) -> [String] {
    [
      "ETCD_WATCH_REVISION=\(revision)",
      "ETCD_WATCH_EVENT_TYPE=\(GoText.quote(SimplePrinter.eventName(event.type)))",
      "ETCD_WATCH_KEY=\(GoText.quote(event.kv.key))",
      "ETCD_WATCH_VALUE=\(GoText.quote(event.kv.value))",
    ]
  }
}
