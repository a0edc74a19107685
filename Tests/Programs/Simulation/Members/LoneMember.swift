import ApusActors
package import ApusBase
import ApusClientAPI
package import ApusHTTP
import Glibc
import RaftActor
import StoreActor

/// A simulated cluster of one member for the fuzzers. It has no oracle, so it takes any request.
package final class LoneMember {
  /// It belongs to the simulation's one thread.
  private final class Client: HTTPResponder, @unchecked Sendable {
    let queuedBytes = 0
    private(set) var status: Int?
    private(set) var body = Bytes()
    private(set) var hasEnded = false

    func begin(status: Int, headers: [HTTPField], length: Int?) { self.status = status }
    func send(_ body: Bytes) { self.body += body }
    func end() { hasEnded = true }
  }

  private let world: MemberWorld
  private var node: MemberNode { world.nodes[0] }
  /// For each request, what happens when its client disconnects. Streams stay open until then.
  private let hangUps = HangUps()

  /// It belongs to the simulation's one thread.
  private final class HangUps: @unchecked Sendable {
    var all: [(client: Client, hangUp: () -> Void)] = []
  }

  /// - Parameter seed: must differ between members that exist at the same time.
  package init(seed: UInt64) {
    var options = SimulationOptions()
    (options.members, options.electionTicks, options.compactionShare) = (1, 4, 0)
    world = MemberWorld(seed: seed, options: options)
    mkdir(world.root, 0o700)
    do { try world.bootstrap() } catch { preconditionFailure("\(error)") }
    while node.soft.role != .leader { tick() }
  }

  /// Returns as much of the response as arrives within one tick.
  package func request(_ method: String, _ target: String, headers: [HTTPField], body: Bytes)
    -> (status: Int?, body: Bytes)
  {
    let client = Client()
    node.onServer { [hangUps] in
      let hangUp = $0.request(method, target, headers: headers, body: body, responder: client)
      hangUps.all.removeAll { $0.client.hasEnded }
      hangUps.all.append((client, hangUp))
    }
    tick()
    return (client.status, client.body)
  }

  /// Disconnects the clients, stops the member and removes its files.
  package func stop() {
    node.onServer { [hangUps] _ in
      while let open = hangUps.all.popLast() { open.hangUp() }
    }
    tick()
    node.stop()
    try? Directory.removeAll(world.root)
  }

  private func tick() {
    guard let actors = node.actors else { return }
    world.now += UInt64(world.options.tick) * 1000
    node.clock.set(world.now)
    actors.raft.inbox.send(.tick)
    actors.store.inbox.send(.tick)
    actors.server.inbox.send(.tick)
    while actors.executors.contains(where: \.hasWork) {
      for executor in actors.executors where executor.hasWork { executor.runTurn() }
      for output in node.outbox.take() {
        switch output {
        case .soft(let soft): node.soft = soft
        case .persisted(let sequence): actors.raft.inbox.send(.persisted(sequence))
        case .compactionPause: actors.store.inbox.send(.compactionPauseEnded)
        case .logFailed(let reason): preconditionFailure(reason)
        default: break
        }
      }
    }
  }
}
