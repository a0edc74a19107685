import ApusActors
public import ApusCommandKit
import ApusObservability
import Glibc

/// `apus gateway start`: a TCP proxy that gives clients one fixed address for a cluster.
public enum GatewayProgram {
  private static let start = CommandSpec(
    "start", "", "Forward client connections to the members of a cluster",
    flags: GatewayOptions.flags,
    // Only a command with an action gets a usage line with flags. It is `run` that starts it.
    action: { _ in })

  /// For help and shell completion.
  public static let command = CommandSpec(
    "gateway", "", "Run a TCP proxy for clients", subcommands: [start])

  /// - Parameter arguments: the command line, from the word `gateway` on.
  /// - Returns: the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    var root = CommandSpec("apus", "", "", subcommands: [command])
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
    guard match.path.last?.name == start.name, !parsed.asksForHelp else {
      console.write(Array(HelpText.text(match.path).utf8))
      return match.firstPositional == nil ? 0 : 1
    }
    let log = EtcdLogger(sink: .standardError())
    defer { log.sink.flush() }
    log.info("Running: ", ("args", ["apus"] + arguments))
    do {
      try serve(GatewayOptions(parsed.flags, log: log), log)
      return 0
    } catch {
      log.fatal("the gateway cannot start", ("error", "\(error)"))
      return 1
    }
  }

  private static func serve(_ options: GatewayOptions, _ log: EtcdLogger) throws {
    DescriptorLimit.raise()
    let loop = try EventLoop()
    for signal in [SIGINT, SIGTERM] { _ = try SignalSource(signal, loop: loop) { loop.stop() } }
    try Gateway(options.endpoints, retryDelay: options.retryDelay, loop: loop, log: log)
      .start(on: options.listenAddress)
    ServiceManager.current?.notify("READY=1")
    loop.run()
  }
}
