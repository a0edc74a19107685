import ApusActors
import Glibc
import Synchronization
import Testing

@testable import ApusMember
@testable import ApusObservability

@Suite struct MemberSupervisorTests {
  private final class Seen: SupervisedMember {
    let ticks = Mutex(0)
    let hasEnded = Mutex(false)

    func tick(_ count: Int) { ticks.withLock { $0 = count } }
    func heartbeatsLate(by excess: Duration) {}
    func transferLeadership() -> Bool { false }
    func stopServing() {}
    func end(signal: Int32) { hasEnded.withLock { $0 = true } }
  }

  /// Everything that a tick would reach is closed by then.
  @Test func ticksEndWithTheMember() throws {
    let loop = try EventLoop()
    let seen = Seen()
    let inbox = Inbox<SupervisorInput>(name: "supervisor", limit: 16)
    let supervisor = MemberSupervisor(
      tickInterval: .milliseconds(10), inbox: inbox, executor: loop, member: seen,
      log: EtcdLogger(
        sink: LogSink(LogOptions(), clock: { LogTime(seconds: 0, nanoseconds: 0) }, write: { _ in })
      ))
    supervisor.start()
    try loop.start(name: "supervisor")
    defer { loop.stopAndJoin() }
    while seen.ticks.withLock({ $0 }) < 3 { usleep(1000) }
    inbox.send(.removed)
    inbox.send(.connectionsIdle)
    while !seen.hasEnded.withLock({ $0 }) { usleep(1000) }
    let ticks = seen.ticks.withLock { $0 }
    usleep(50_000)
    #expect(seen.ticks.withLock { $0 } == ticks)
  }
}
