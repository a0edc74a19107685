// launcher demo

import ApusActors
import ApusBase
import ArgumentParser
import Glibc
import Synchronization

struct DemoCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "demo",
    abstract: "Demonstrate a failover with real members and measured times.",
    discussion: """
      Starts three members in a temporary directory, on free ports of 127.0.0.1, writes \
      continuously and kills the leader. Shows which member takes over, how long that takes, and \
      that no acknowledged write is lost. The demo takes half a minute and cleans up after itself. \
      It exits with 1 if a check fails.

      Examples:

        launcher demo
        launcher demo --slow-disk
      """)

  @Flag(help: "Show a member with a slow disk instead of a failover.")
  var slowDisk = false

  func run() throws {
    let own = try FileSystem.linkTarget("/proc/self/exe") ?? ""
    let programs = Path.directory(of: own)
    for name in ["apus", "apusctl"] where !FileSystem.isExecutable(Path.join(programs, name)) {
      throw failure("\(name) was not found in the launcher's directory, \(programs)")
    }
    let loop: EventLoop
    let folder: DemoFolder
    do {
      loop = try EventLoop()
      folder = try DemoFolder(syncDelay: slowDisk ? Demo.syncDelay : nil)
    } catch {
      throw failure("\(error)")
    }
    let demo = Demo(folder: folder, launcher: own, loop: loop)
    let code = Mutex<Int32>(1)
    Task { [slowDisk] in
      let outcome = await demo.run(showsSlowDisk: slowDisk)
      code.withLock { $0 = outcome }
      loop.stop()
    }
    loop.run()
    let outcome = code.withLock { $0 }
    if outcome != 0 { throw ExitCode(outcome) }
  }
}
