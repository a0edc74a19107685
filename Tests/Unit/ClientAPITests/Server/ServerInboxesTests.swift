import ApusActors
import ApusBase
import RaftActor
import Synchronization
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct ServerInboxesTests {
  /// What each of three gateways has heard.
  private final class Heard: Sendable {
    let words = Mutex<[[String]]>([[], [], []])

    func note(_ gateway: Int, _ word: String) { words.withLock { $0[gateway].append(word) } }
    func take() -> [[String]] {
      words.withLock { words in
        defer { words = [[], [], []] }
        return words
      }
    }
  }

  private let inboxes = ServerInboxes(ClientThreads(wanted: 2, processors: 2))

  /// Runs `body`, and returns what arrived where.
  private func heard(_ body: (ServerInboxes) -> Void) throws -> [[String]] {
    let heard = Heard()
    let thread = try ThreadExecutor(name: "test")
    for (number, inbox) in inboxes.inboxes.enumerated() {
      inbox.connect(to: thread) { batch in
        for input in batch { heard.note(number, Self.word(for: input)) }
      }
    }
    body(inboxes)
    thread.stop()
    return heard.take()
  }

  private static func word(for input: ServerInput) -> String {
    switch input {
    case .replies(let replies): "replies \(replies.map { $0.id & 0xFF })"
    case .reads(let states): "reads \(states.map { $0.requestID & 0xFF })"
    case .watch(let deliveries): "watch \(deliveries.map { $0.stream & 0xFF })"
    case .proposalsDropped(let ids, _): "dropped \(ids.map { $0 & 0xFF })"
    case .deferred(let id): "deferred \(id & 0xFF)"
    case .tick: "tick"
    case .promote: "promote"
    default: "other"
    }
  }

  private func ids(_ origin: Int, _ count: Int) -> [UInt64] {
    var generator = RequestIDGenerator(
      member: 0xFFFF, startedAt: .milliseconds(1 << 20), origin: origin)
    return (0..<count).map { _ in generator.next() }
  }

  @Test func answersGoToWhoeverAsked() throws {
    let (own, first, second) = (ids(0, 1), ids(1, 2), ids(2, 1))
    let mixed = [first[0], second[0], own[0], first[1]]
    let words = try heard { inboxes in
      inboxes.send(.replies(StoreReplies(mixed.map { StoreReply(id: $0, outcome: .message([])) })))
      inboxes.send(
        .reads(
          mixed.map { id in
            RaftCore.ReadState(
              context: (0..<8).reversed().map { UInt8(truncatingIfNeeded: id >> (8 * $0)) },
              index: 1)
          }))
      inboxes.send(.watch(mixed.map { WatchDelivery(stream: $0, outputs: []) }))
      inboxes.send(.proposalsDropped([second[0]], .noLeader))
      inboxes.send(.deferred(id: first[1]))
    }
    #expect(words[0] == ["replies [1]", "reads [1]", "watch [1]"])
    #expect(words[1] == ["replies [1, 2]", "reads [1, 2]", "watch [1, 2]", "deferred 2"])
    #expect(words[2] == ["replies [1]", "reads [1]", "watch [1]", "dropped [1]"])
  }

  @Test func whatConcernsAllReachesAll() throws {
    #expect(try heard { $0.send(.tick) } == [["tick"], ["tick"], ["tick"]])
  }

  @Test func peersAskTheFirst() throws {
    #expect(try heard { $0.send(.promote(request: 1, 2)) } == [["promote"], [], []])
  }
}
