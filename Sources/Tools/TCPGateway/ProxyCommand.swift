package import ApusActors
import ApusBase
package import ApusCommandKit
package import ApusObservability

/// A command of the form `apus NAME start [flags]`, which serves clients until it is stopped.
package struct ProxyCommand: Sendable {
  /// For help and shell completion.
  package let spec: CommandSpec

  package init(_ name: String, _ summary: String, start: String, flags: [FlagSpec]) {
    // Only a command with an action gets a usage line with flags. It is `run` that starts it.
    let start = CommandSpec("start", "", start, flags: flags, action: { _ in })
    spec = CommandSpec(name, "", summary, subcommands: [start])
  }

  /// - Parameters:
  ///   - arguments: the command line, from the command's name on.
  ///   - start: opens the listeners, and arranges for signals to stop the loop.
  /// - Returns: the exit code.
  package func run(
    _ arguments: [String], sink: (FlagValues) -> LogSink = { _ in .standardError() },
    start: (FlagValues, EventLoop, EtcdLogger) throws -> Void
  ) -> Int32 {
    var root = CommandSpec("apus", "", "", subcommands: [spec])
    root.listedGlobalFlags = []
    let match = CommandMatch(root: root, words: arguments, globalFlags: [])
    let console = Console.standard
    let parsed: ParsedWords
    do throws(FlagError) {
      parsed = try FlagParser.parse(match.words, match.path.last?.flags ?? [])
    } catch {
      console.printFailure(error.description)
      console.printError(HelpText.usage(match.path))
      return 1
    }
    guard match.path.last?.name == "start", !parsed.asksForHelp else {
      console.write(Array(HelpText.text(match.path).utf8))
      return match.firstPositional == nil ? 0 : 1
    }
    let log = EtcdLogger(sink: sink(parsed.flags))
    defer { log.sink.flush() }
    log.info("Running: ", ("args", ["apus"] + Secrets.shown(arguments: arguments)))
    DescriptorLimit.raise()
    do {
      let loop = try EventLoop()
      try start(parsed.flags, loop, log)
      ServiceManager.current?.notify("READY=1")
      loop.run()
      return 0
    } catch {
      log.fatal("the \(spec.name) cannot start", ("error", "\(error)"))
      return 1
    }
  }
}
