// Names of addresses and addresses of names, from the system's resolver.

import Glibc

/// The result of resolving a host name.
struct HostAddresses: Sendable {
  /// In the system's order (RFC 6724); their port is 0.
  var addresses: [SocketAddress] = []
  /// `getaddrinfo`'s; 0 if there are addresses.
  var status: Int32 = 0
}

/// Name lookups that block neither the event loop nor each other.
public enum NameLookup {
  /// Lookups for outgoing connections.
  static let hosts = SharedLookups(
    name: "lookup", failure: HostAddresses(status: EAI_AGAIN)
  ) { name in BlockingResolver.addresses(of: name) }

  // Lookups caused by incoming connections. They have their own threads, so that they cannot delay
  // outgoing connections.
  private static let addresses = SharedLookups(name: "client-lookup", failure: []) { name in
    BlockingResolver.addresses(of: name).addresses.map(\.host)
  }
  private static let names = SharedLookups(name: "client-names", failure: []) { ip in
    BlockingResolver.names(of: ip)
  }

  /// All names of a numeric address.
  ///
  /// - Parameter completion: called once on the loop, never from within this call; with nothing if
  ///   there is no answer. Not called once the loop stops.
  public static func names(
    of ip: String, loop: EventLoop, completion: @escaping ([String]) -> Void
  ) {
    PendingLookup(names, ip, loop: loop, completion: completion)
  }

  /// The numeric addresses of a name; else as ``names(of:loop:completion:)``.
  public static func addresses(
    of name: String, loop: EventLoop, completion: @escaping ([String]) -> Void
  ) {
    PendingLookup(addresses, name, loop: loop, completion: completion)
  }
}

/// Waits on a loop for the answer to one question. Loop thread only, checked; hence the unchecked
/// conformance.
final class PendingLookup<Answer: Sendable>: LoopResource, @unchecked Sendable {
  private let loop: EventLoop
  private var completion: ((Answer) -> Void)?
  private var resourceID: UInt64 = 0

  /// - Parameter completion: called once on the loop, never from within this call; not called after
  ///   ``cancel()`` or once the loop stops.
  @discardableResult
  init(
    _ lookups: SharedLookups<Answer>, _ question: String, loop: EventLoop,
    completion: @escaping (Answer) -> Void
  ) {
    self.loop = loop
    self.completion = completion
    resourceID = loop.register(self)
    lookups.ask(question) { answer in loop.execute { self.settle()?(answer) } }
  }

  /// Stops waiting. The lookup itself continues, because other callers may share it. Idempotent.
  func cancel() { _ = settle() }

  func loopWillClose() { cancel() }

  private func settle() -> ((Answer) -> Void)? {
    loop.preconditionOnLoop()
    guard let completion else { return nil }
    self.completion = nil
    loop.unregister(resourceID)
    return completion
  }
}
