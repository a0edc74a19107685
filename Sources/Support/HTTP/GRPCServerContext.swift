import ApusBase

/// The configuration and scratch buffers that the server sessions of one thread share.
///
/// Shared buffers stay in the CPU caches. With thousands of connections, a per-connection buffer
/// would be evicted before that connection's next request arrives.
public final class GRPCServerContext {
  public let configuration: GRPCServerConfiguration
  /// The header block of the session that is receiving.
  @exclusivity(unchecked) var incoming = IncomingHeaders()
  private let routes: [[UInt8]]

  public init(_ configuration: GRPCServerConfiguration) {
    self.configuration = configuration
    routes = configuration.routes.map { Array($0.utf8) }
  }

  /// Moves an incomplete header block out of the context, so that other sessions can receive until
  /// the rest of it arrives.
  func suspend() -> IncomingHeaders {
    var block = IncomingHeaders()
    swap(&block, &incoming)
    return block
  }

  /// Restores a header block that ``suspend()`` returned.
  func resume(_ block: inout IncomingHeaders?) {
    guard let rest = block.take() else { return }
    incoming = rest
  }

  /// Whether the path of the block is that of the configuration's route `index`.
  func isRoute(_ index: Int) -> Bool { index < routes.count && routes[index].equals(incoming.path) }

  /// The index of the block's path in the configuration's routes.
  func findRoute() -> Int? { routes.firstIndex { $0.equals(incoming.path) } }
}
