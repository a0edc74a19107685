// watch --interactive

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import Glibc

/// Requests from the lines of standard input; watches run side by side until the input ends.
enum InteractiveWatch {
  static func run(_ call: Invocation) async throws(CommandFailure) {
    let session = try await call.connect(knownVariables: WatchCommand.variables)
    var streams: [WatchStream] = []
    while true {
      let line = call.console.readLine()
      guard line.hasEnd else {
        throw CommandFailure(
          CommandFailure.Code.invalidInput, "error reading watch request line: EOF")
      }
      let words = WordSplitter.split(line.bytes).map { RawText.string($0) }
      let text = RawText.string(line.bytes)
      switch words.first {
      case nil:
        call.console.printError("Invalid command: \(text) (watch and progress supported)")
      case "watch":
        if let stream = try await watch(words, text, call, session) { streams.append(stream) }
      case "progress":
        for stream in streams { stream.requestProgress() }
      default:
        call.console.printError("Invalid command \(text) (only support watch)")
      }
    }
  }

  /// Starts the watch that a line asks for; nil if the line makes no sense, which has been said.
  private static func watch(
    _ words: [String], _ line: String, _ call: Invocation, _ session: Session
  ) async throws(CommandFailure) -> WatchStream? {
    func refuse(_ reason: String) {
      call.console.printError("Invalid command \(line) (\(reason))")
    }
    if words.count < 2, call.environment["ETCDCTL_WATCH_KEY", default: ""].isEmpty {
      refuse("command type or key is not provided")
      return nil
    }
    let parsed: ParsedWords
    do throws(FlagError) {
      parsed = try FlagParser.parse(Array(words.dropFirst()), WatchCommand.flags)
    } catch {
      throw .badArguments(error.description)
    }
    let target = try WatchCommand.target(
      parsed.positionals, dashIndex: parsed.dashIndex, environment: call.environment)
    let request: Etcdserverpb_WatchCreateRequest
    do throws(CommandFailure) {
      request = try WatchCommand.request(target, parsed.flags)
    } catch {
      refuse(error.message ?? "")
      return nil
    }
    let stream = try await reporting { () async throws(EtcdClientError) in
      try session.client.watch(request, requireLeader: true)
    }
    Task.detached {
      do throws(CommandFailure) {
        try await WatchCommand.follow(stream, target.command, session)
      } catch {
        // The reader of the lines waits for input and cannot be told.
        if let message = error.message { session.console.printFailure(message) }
        exit(error.code)
      }
    }
    return stream
  }
}
