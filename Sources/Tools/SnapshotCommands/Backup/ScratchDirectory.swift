import ApusActors
import ApusBase
public import ApusCommandKit
import Glibc
import Synchronization

/// A private directory that is removed when it is released, when the program exits, and on SIGINT,
/// SIGTERM and SIGHUP. It may hold gigabytes of decrypted data, so it must not be left behind.
public final class ScratchDirectory: Sendable {
  private static let paths = Mutex<Set<String>>([])

  public let path: String

  /// From the first call on, the three signals end the process even if it has other handlers.
  public init(in parent: String) throws(CommandFailure) {
    _ = Self.cleanup
    path = try Self.paths.withLock { (paths) throws(CommandFailure) in
      do throws(SystemCallError) {
        let path = try Directory.makeTemporary(Path.join(parent, "apus-replay-"))
        return paths.insert(path).memberAfterInsert
      } catch {
        throw .system(error.call, parent, error.errno)
      }
    }
  }

  deinit {
    Self.remove(path)
    Self.paths.withLock { _ = $0.remove(path) }
  }

  private static let cleanup: Void = {
    atexit { ScratchDirectory.removeAll(then: {}) }
    let signals = [SIGINT, SIGTERM, SIGHUP].filter { !isIgnored($0) }
    try? SignalSource.watchInBackground(signals) { number in
      removeAll {
        signal(number, SIG_DFL)
        kill(getpid(), number)
      }
    }
  }()

  /// `nohup` starts a program with SIGHUP ignored, and that must stay so.
  private static func isIgnored(_ number: Int32) -> Bool {
    var action = sigaction()
    sigaction(number, nil, &action)
    return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
      == unsafeBitCast(SIG_IGN, to: Int.self)
  }

  /// No new directory is made before `finish` has returned.
  private static func removeAll(then finish: () -> Void) {
    paths.withLock { paths in
      paths.forEach(remove)
      finish()
    }
  }

  private static func remove(_ path: String) {
    // After a signal the replay still runs, and a file that it creates fails the first attempt.
    for _ in 0..<3 { try? Directory.removeAll(path) }
  }
}
