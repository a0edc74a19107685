// launcher demo

import ApusActors
import ApusBase
import ArgumentParser
import Glibc
import Synchronization

struct DemoCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "demo",
    abstract: "Show a failover: real members, real commands, measured times.",
    discussion: """
      Starts three members of its own in a temporary folder, on free ports of 127.0.0.1, writes \
      without a pause, kills the leader, and shows who takes over, how long that took, and that \
      every acknowledged write is there. Nothing is left behind. Takes half a minute; the exit code \
      is 1 if anything was not as promised.

      Examples:

        launcher demo
      """)

  func run() throws {
    let own = Files.linkTarget("/proc/self/exe") ?? ""
    let programs = Path.directory(of: own)
    for name in ["apus", "apusctl"] where access(Path.join(programs, name), X_OK) != 0 {
      throw failure("there is no \(name) beside this program, in \(programs)")
    }
    let loop: EventLoop
    let folder: DemoFolder
    do {
      loop = try EventLoop()
      folder = try DemoFolder()
    } catch {
      throw failure("\(error)")
    }
    let demo = Demo(folder: folder, launcher: own, loop: loop)
    let code = Mutex<Int32>(1)
    Task {
      let outcome = await demo.run()
      code.withLock { $0 = outcome }
      loop.stop()
    }
    loop.run()
    let outcome = code.withLock { $0 }
    if outcome != 0 { throw ExitCode(outcome) }
  }
}
