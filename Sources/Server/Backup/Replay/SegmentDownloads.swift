import ApusActors
import ApusBase
import Synchronization

/// Fetches the next segments concurrently. A segment often holds less than a second of entries, so
/// a replay that fetched one at a time would spend most of its time on round trips.
struct SegmentDownloads {
  /// Bounds the threads, the connections, and the compressed files in memory.
  static let window = 16

  private let target: any BackupTarget
  private var pending: [SegmentName: Download] = [:]

  init(from target: any BackupTarget) { self.target = target }

  /// Returns the first of `upcoming`, and fetches those after it that `point` needs. The failure of
  /// a later file is thrown only when that file is the first.
  ///
  /// - Precondition: `upcoming` is not empty.
  mutating func first(
    of upcoming: ArraySlice<SegmentName>, upTo point: RestorePoint = .end
  ) throws -> Segment {
    var wanted = upcoming.prefix(Self.window)
    if let last = wanted.firstIndex(where: { point.precedes($0.last) }) { wanted = wanted[...last] }
    pending = pending.filter { wanted.contains($0.key) }
    for name in wanted where pending[name] == nil {
      pending[name] = try Download(name.path, from: target)
    }
    let name = wanted[wanted.startIndex]
    return try Segment(decoding: try pending.removeValue(forKey: name)!.wait(), name: name)
  }
}

/// One file that is read on a thread of its own. Releasing it waits for the thread, so that no
/// library is still in use when the program exits.
private final class Download {
  private final class Outcome: Sendable {
    let result = Mutex<Result<Bytes, any Error>>(.success([]))
  }

  private let thread: ThreadExecutor
  private let outcome = Outcome()

  init(_ path: String, from target: any BackupTarget) throws {
    thread = try ThreadExecutor(name: "download")
    thread.execute { [outcome] in
      let result = Result { try target.contents(of: path) }
      outcome.result.withLock { $0 = result }
    }
  }

  deinit { thread.stop() }

  func wait() throws -> Bytes {
    thread.stop()
    return try outcome.result.withLock { $0 }.get()
  }
}
