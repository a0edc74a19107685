import ApusActors
public import ApusCommandKit
import ApusObservability
import Glibc

/// `apus gateway start`: a TCP proxy that gives clients one fixed address for a cluster.
public enum GatewayProgram {
  private static let proxy = ProxyCommand(
    "gateway", "Run a TCP proxy for clients",
    start: "Forward client connections to the members of a cluster", flags: GatewayOptions.flags)

  /// For help and shell completion.
  public static var command: CommandSpec { proxy.spec }

  /// - Parameter arguments: the command line, from the word `gateway` on.
  /// - Returns: the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    proxy.run(arguments) { flags, loop, log in
      let options = try GatewayOptions(flags, log: log)
      for signal in [SIGINT, SIGTERM] { _ = try SignalSource(signal, loop: loop) { loop.stop() } }
      try Gateway(options.endpoints, retryDelay: options.retryDelay, loop: loop, log: log)
        .start(on: options.listenAddress)
    }
  }
}
