import ApusActors
import ApusBase
import Dispatch
import Glibc
import Testing

extension ActorsSuite {
  @Suite struct TimerTests {
    @Test func firesOnceRepeatsAndStops() throws {
      let loop = try EventLoop()
      var order: [String] = []
      let begin = Instant.now
      let once = LoopTimer(loop: loop) { order.append("once") }
      once.schedule(after: .milliseconds(10))
      let never = LoopTimer(loop: loop) { order.append("never") }
      never.schedule(after: .milliseconds(5))
      never.cancel()
      #expect(!never.isArmed)
      var again: LoopTimer?
      var rounds = 0
      again = LoopTimer(loop: loop) {
        rounds += 1
        if rounds < 3 { again?.schedule(after: .milliseconds(1)) }
      }
      again?.schedule(after: .milliseconds(1))
      var ticks = 0
      var ticker: LoopTimer?
      ticker = LoopTimer(loop: loop) {
        ticks += 1
        if ticks < 4 { return }
        ticker?.cancel()
        #expect(!once.isArmed)
        loop.stop()
      }
      ticker?.schedule(after: .milliseconds(15), every: .milliseconds(5))
      run(loop)
      again = nil
      ticker = nil
      #expect(order == ["once"])
      #expect(ticks == 4)
      #expect(rounds == 3)
      #expect(Instant.now - begin >= .milliseconds(28))
    }

    @Test func armedTimerKeepsItselfAlive() throws {
      let loop = try EventLoop()
      LoopTimer(loop: loop) { loop.stop() }.schedule(after: .milliseconds(1))
      run(loop)
    }
  }
}

extension ActorsSuite {
  @Suite struct SignalTests {
    @Test func deliversSignalsOnTheLoop() throws {
      let loop = try EventLoop()
      var seen = 0
      let source = try SignalSource(SIGUSR1, loop: loop) {
        seen += 1
        if seen == 1 { kill(getpid(), SIGUSR1) } else { loop.stop() }
      }
      kill(getpid(), SIGUSR1)
      run(loop)
      #expect(seen == 2)
      #expect(source.signal == SIGUSR1)
    }

    /// By default SIGURG is ignored, so one that came before the handler would be lost.
    @Test func aBackgroundWatchBeginsBeforeItReturns() throws {
      let seen = DispatchSemaphore(value: 0)
      try SignalSource.watchInBackground([SIGURG]) { _ in seen.signal() }
      kill(getpid(), SIGURG)
      #expect(seen.wait(timeout: .now() + 30) == .success)
    }
  }
}

extension ActorsSuite {
  @Suite struct ChildProcessTests {
    private struct Outcome: Equatable {
      var output = ""
      var errors = ""
      var exits: [ChildProcess.Exit] = []
    }

    private func shell(
      _ script: String, environment: [String]? = nil, workingDirectory: String? = nil,
      onStart: ((ChildProcess) -> Void)? = nil
    ) throws -> Outcome {
      let loop = try EventLoop()
      var outcome = Outcome()
      let child = try ChildProcess.spawn(
        path: "/bin/sh", arguments: ["-c", script], environment: environment,
        workingDirectory: workingDirectory, loop: loop,
        onOutput: { kind, bytes in
          let text = String(decoding: bytes, as: UTF8.self)
          if kind == .standardOutput { outcome.output += text } else { outcome.errors += text }
        },
        onExit: {
          outcome.exits.append($0)
          loop.stop()
        })
      #expect(child.pid > 0)
      onStart?(child)
      run(loop)
      return outcome
    }

    @Test func reportsOutputAndStatus() throws {
      let outcome = try shell(
        "echo $X; pwd; echo bad >&2; exit 7", environment: ["X=value"], workingDirectory: "/usr")
      #expect(outcome == Outcome(output: "value\n/usr\n", errors: "bad\n", exits: [.status(7)]))
    }

    @Test func deliversAllOutputBeforeTheExit() throws {
      let outcome = try shell("head -c 1000000 /dev/zero")
      #expect(outcome.output.utf8.count == 1_000_000)
      #expect(outcome.exits == [.status(0)])
    }

    @Test func reportsSignals() throws {
      let outcome = try shell("read x < /dev/zero; sleep 10 & wait") { child in
        #expect(getsid(child.pid) == child.pid)
        #expect(child.signal(SIGKILL, wholeGroup: true))
      }
      #expect(outcome.exits == [.signal(SIGKILL)])
    }

    @Test func doesNotWaitForEverForAGrandchildThatHoldsThePipes() throws {
      let begin = Instant.now
      let outcome = try shell("sleep 30 & echo started")
      #expect(outcome == Outcome(output: "started\n", exits: [.status(0)]))
      #expect(Instant.now - begin < .seconds(20))
    }

    @Test func throwsIfTheProgramIsMissing() throws {
      let loop = try EventLoop()
      let error = #expect(throws: SystemCallError.self) {
        try ChildProcess.spawn(
          path: "/nonexistent/program", arguments: [], loop: loop, onOutput: { _, _ in },
          onExit: { _ in Issue.record("exit of a child that never was") })
      }
      #expect(error?.description == "fork/exec /nonexistent/program: no such file or directory")
      loop.stop()
      run(loop)
    }
  }
}
