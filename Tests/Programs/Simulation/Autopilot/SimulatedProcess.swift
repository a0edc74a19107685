import ApusActors
import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport

/// One run of the program on a machine: the clock and the network of its slow protocols.
/// The `Sendable` conformance is unchecked, because a ``SeededExecutor`` runs all its tasks.
final class SimulatedProcess: ProtocolRuntime, @unchecked Sendable {
  private static let silence = EtcdLogger.silent()
  /// The checks are frequent enough for a short run. The limit on repairs reads the real clock.
  private static let defaults: MemberConfiguration = {
    let flags = ["--hash-check-interval=10s", "--scrub-interval=2s", "--repair-attempts=1000"]
    guard
      case .start(let configuration, _) = MemberConfiguration.parse(
        arguments: flags, environment: [:], readFile: { _ in "" })
    else { preconditionFailure("the simulator's flags are invalid") }
    return configuration
  }()

  unowned let world: AutopilotWorld
  unowned let machine: Machine
  let executor: any ActorExecutor
  let settings: AutopilotSettings
  var configuration = defaults
  /// The peers that have answered or refused a query in time.
  private(set) var respondedURLs: Set<String> = []
  /// Cancels each wait, by its number.
  private var waits: [Int: () -> Void] = [:]
  private var waitCount = 0

  init(on machine: Machine, in world: AutopilotWorld) throws {
    self.world = world
    self.machine = machine
    executor = world.executor
    settings = machine.flags
    configuration.name = machine.name
    configuration.advertisePeerURLs = [try EtcdURL(machine.url)]
    configuration.advertiseClientURLs = [try EtcdURL("http://\(machine.name):2379")]
    configuration.initialCluster = try settings.listed.map {
      .init(name: $0.name, peerURLs: try $0.peerURLs.map { try EtcdURL($0) })
    }
    configuration.membership = settings.isAutomatic ? .auto : .manual
    configuration.electionTimeout = settings.electionTimeout
    configuration.heartbeatInterval = .microseconds(world.options.tick)
  }

  var now: Instant { world.instant }
  var log: EtcdLogger { Self.silence }
  func random() -> UInt64 { world.random.next() }

  func sleep(for duration: Duration) async throws {
    let _: Void = try await wait { resume in
      world.after(UInt64(duration.wholeNanoseconds), in: machine) { resume(()) }
    }
  }

  func send(_ query: PeerQuery) async throws -> Result<PeerResponse, PeerError> {
    let result = try await wait { world.send(query, from: machine, completion: $0) }
    if case .failure(.timeout) = result { return result }
    respondedURLs.insert(query.url)
    return result
  }

  /// Runs a protocol in a task, and then its sequel as an event of the world.
  func run<Value: Sendable>(
    _ body: @escaping @Sendable () async throws -> Value,
    then sequel: @escaping (Result<Value, any Error>) throws -> Void
  ) {
    // The task runs on this thread.
    nonisolated(unsafe) let sequel = sequel
    spawn { [self] in
      do {
        let value = try await body()
        later { try sequel(.success(value)) }
      } catch  where !(error is CancellationError) {
        later { try sequel(.failure(error)) }
      }
    }
  }

  /// A task cannot end its own process or report a violation, so it leaves that to an event.
  func later(_ event: @escaping AutopilotWorld.Event) {
    if machine.process === self { world.after(0, in: machine, event) }
  }

  /// Every task unwinds from where it waits, with no further effect.
  func kill() {
    for (_, cancel) in waits.sorted(by: { $0.key < $1.key }) { cancel() }
    waits = [:]
  }

  /// - Parameter begin: gets the function that ends the wait. Only the first call of that counts.
  private func wait<Value: Sendable>(_ begin: (@escaping (Value) -> Void) -> Void) async throws
    -> Value
  {
    executor.checkIsolated()
    guard machine.process === self else { throw CancellationError() }
    waitCount += 1
    let value: Value = try await withUnsafeThrowingContinuation { [number = waitCount] task in
      waits[number] = { task.resume(throwing: CancellationError()) }
      begin { [self] in if waits.removeValue(forKey: number) != nil { task.resume(returning: $0) } }
    }
    try Task.checkCancellation()
    return value
  }
}
