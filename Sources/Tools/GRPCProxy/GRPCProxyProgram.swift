import ApusActors
public import ApusCommandKit
public import ApusObservability
import ApusTCPGateway
import Glibc

/// `apus grpc-proxy start`: a proxy that relays each call of its clients to a member.
public enum GRPCProxyProgram {
  private static let proxy = ProxyCommand(
    "grpc-proxy", "Run a gRPC proxy for clients",
    start: "Relay the calls of clients to the members of a cluster", flags: ProxyOptions.flags)

  /// For help and shell completion.
  public static var command: CommandSpec { proxy.spec }

  /// - Parameter arguments: the command line, from the word `grpc-proxy` on.
  /// - Parameter rpcs: the methods for which the proxy exports metrics.
  /// - Returns: the exit code.
  public static func run(_ arguments: [String], rpcs: [GRPCMetrics.RPC]) -> Int32 {
    proxy.run(arguments, sink: sink) { flags, loop, log in
      let proxy = try Proxy(ProxyOptions(flags, log: log), rpcs: rpcs, loop: loop, log: log)
      for signal in [SIGINT, SIGTERM] { _ = try SignalSource(signal, loop: loop) { proxy.stop() } }
      try proxy.start()
    }
  }

  /// Writes on a thread of its own, so that a slow reader of the log does not delay calls.
  private static func sink(_ flags: FlagValues) -> LogSink {
    var options = LogOptions()
    options.outputs = ["stderr"]
    options.level = flags.bool("debug") ? .debug : .info
    return (try? LogSink(options)) ?? .standardError()
  }
}
