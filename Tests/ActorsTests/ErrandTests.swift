import ApusBase
import Glibc
import Synchronization
import Testing

@testable import ApusActors

/// An actor whose thread sleeps.
private final class Receiver: Sendable {
  let thread: ThreadExecutor
  let inbox = Inbox<Int>(name: "test", limit: 100_000)

  init(_ handle: @escaping @Sendable (Int) -> Void) throws {
    let thread = try ThreadExecutor(name: "receiver")
    self.thread = thread
    inbox.connect(to: thread) { batch in
      thread.checkIsolated()
      batch.forEach(handle)
    }
    while !thread.runInline(Inbox<Int>(name: "nothing", limit: 1)) { usleep(100) }
  }
}

private func threadID() -> UInt { UInt(pthread_self()) }

extension ActorsSuite {
  @Suite struct ErrandTests {
    /// On a busy machine any errand may last long enough for the stand-in, which changes the order.
    @Test func briefErrandsAndWhatTheyBringGoBeforeOneThatWaits() throws {
      let expected = ["hook", "brief", "answer", "hook", "waiting"]
      #expect(try (0..<5).contains { _ in try stepsOfTheOwnThread().starts(with: expected) })
    }

    private func stepsOfTheOwnThread() throws -> [String] {
      let (loop, own) = (try EventLoop(), threadID())
      let log = Mutex<[String]>([])
      let note: @Sendable (String) -> Void = { text in
        if threadID() == own { log.withLock { $0.append(text) } }
      }
      let store = try Receiver { _ in
        #expect(!loop.isCurrent)
        note("brief")
        loop.execute { note("answer") }
      }
      let disk = try Receiver { _ in
        note("waiting")
        loop.stop()
      }
      loop.onTurnEnd { note("hook") }
      loop.execute {
        disk.inbox.send(1, asErrandOf: loop, .waiting)
        store.inbox.send(1, asErrandOf: loop, .brief)
      }
      run(loop)
      for receiver in [store, disk] { receiver.thread.stop() }
      return log.withLock { $0 }
    }

    @Test(arguments: [ErrandKind.brief, .waiting])
    func timersFireWhileAnErrandLasts(kind: ErrandKind) throws {
      let (loop, own) = (try EventLoop(), threadID())
      let fired = Atomic(0)
      let handled = Mutex<[Int]>([])
      let disk = try Receiver { value in
        if value == 1 {
          #expect(threadID() == own)
          for _ in 0..<5000 where fired.load(ordering: .relaxed) < 3 { usleep(1000) }
          #expect(fired.load(ordering: .relaxed) >= 3)
        }
        handled.withLock { $0.append(value) }
      }
      let timer = LoopTimer(loop: loop) {
        loop.preconditionOnLoop()
        if threadID() != own {
          if fired.add(1, ordering: .relaxed).newValue == 1 {
            disk.inbox.send(2, asErrandOf: loop, kind)
          }
        } else if !handled.withLock(\.isEmpty) {
          loop.stop()
        }
      }
      timer.schedule(after: .milliseconds(1), every: .milliseconds(1))
      disk.inbox.send(1, asErrandOf: loop, kind)
      run(loop)
      disk.thread.stop()
      #expect(handled.withLock { $0 } == [1, 2])
    }

    @Test func aLoopThatIsStoppedDuringAnErrandEndsAfterIt() throws {
      let loop = try EventLoop()
      let isStopped = Atomic(false)
      let disk = try Receiver { _ in
        loop.execute {
          loop.stop()
          isStopped.store(true, ordering: .relaxed)
        }
        for _ in 0..<5000 where !isStopped.load(ordering: .relaxed) { usleep(1000) }
        #expect(isStopped.load(ordering: .relaxed) == true)
      }
      disk.inbox.send(1, asErrandOf: loop, .waiting)
      run(loop)
      disk.thread.stop()
    }

    /// Some errands end about when the stand-in comes, and some messages are sent plainly.
    @Test func oneThreadAtATimeIsInLoopAndActorAndNothingIsLost() throws {
      let (loop, own) = (try EventLoop(), threadID())
      let inActor = Atomic(0)
      let inLoop = Atomic(0)
      let onOwn = Atomic(0)
      let handled = Mutex<[Int]>([])
      let receiver = try Receiver { value in
        #expect(inActor.add(1, ordering: .relaxed).newValue == 1)
        if threadID() == own { onOwn.add(1, ordering: .relaxed) }
        // From nothing to one and a half times the stand-in's patience.
        if value % 3 == 0 {
          usleep(UInt32((StandIn.patience * value / 400).wholeNanoseconds / 1000))
        }
        handled.withLock { $0.append(value) }
        if value == 600 { loop.stop() }
        inActor.subtract(1, ordering: .relaxed)
      }
      var sent = 0
      let timer = LoopTimer(loop: loop) {
        #expect(inLoop.add(1, ordering: .relaxed).newValue == 1)
        usleep(100)
        if sent < 600 {
          sent += 1
          receiver.inbox.send(sent, asErrandOf: loop, sent % 7 == 0 ? nil : .brief)
        }
        inLoop.subtract(1, ordering: .relaxed)
      }
      timer.schedule(after: .zero, every: .milliseconds(1))
      run(loop)
      receiver.thread.stop()
      #expect(handled.withLock { $0 } == Array(1...600))
      #expect(onOwn.load(ordering: .relaxed) > 0)
    }
  }
}
