import ApusActors
import ApusBase
import ApusObservability
import Glibc

/// A received store file on its way to the disk, written on a thread of its own: neither a full
/// page cache nor the final sync may hold up the loop.
///
/// Everything private is touched on `executor` only, which each operation checks; hence the
/// unchecked conformance.
final class SnapshotFile: @unchecked Sendable {
  enum Event: Sendable {
    /// So many bytes have left the queue.
    case wrote(Int)
    /// Durable under this path.
    case stored(String)
    case failed(String)
  }

  private let directory: String
  private let executor: ThreadExecutor
  private let report: @Sendable (Event) -> Void
  private let syncs: Histogram
  /// Under a temporary name, from the first bytes on.
  private var file: File?
  private var slices = SlicedSync()
  private var isOver = false
  private var checksum: UInt32 = 0

  /// - Parameters:
  ///   - syncs: counts the seconds of the final sync.
  ///   - report: called on the file's thread; ``Event/stored(_:)`` or ``Event/failed(_:)`` is the
  ///     last.
  init(
    directory: String, executor: ThreadExecutor, syncs: Histogram,
    report: @escaping @Sendable (Event) -> Void
  ) {
    self.syncs = syncs
    self.directory = directory
    self.executor = executor
    self.report = report
  }

  // MARK: Any thread

  func append(_ bytes: Bytes) { executor.execute { self.doAppend(bytes) } }

  /// Makes the file durable as the snapshot at `index`, unless it is not what was sent.
  func finish(index: UInt64, checksum: UInt32?) {
    executor.execute { self.doFinish(index, checksum) }
  }

  /// Removes the file, unless it is finished.
  func abandon() { executor.execute { self.discard() } }

  // MARK: The file's thread

  private func doAppend(_ bytes: Bytes) {
    attempt { (file) throws(SystemCallError) in
      try file.write(bytes)
      checksum = CRC32C.extend(checksum, bytes)
      try slices.wrote(bytes.count) { () throws(SystemCallError) in try file.syncData() }
      return .wrote(bytes.count)
    }
  }

  private func doFinish(_ index: UInt64, _ expected: UInt32?) {
    attempt { (file) throws(SystemCallError) in
      if let expected, expected != checksum {
        return .failed("the file was corrupted in transit: its checksum differs from the sender's")
      }
      let start = Instant.now
      try file.sync()
      syncs.observe(Instant.now.seconds(since: start))
      let path = "\(directory)/\(index.paddedHex).snap.db"
      do throws(SystemCallError) { try FileSystem.rename(file.path, to: path) } catch {
        // The same snapshot may have come before; what is there is complete.
        guard error.errno == EEXIST else { throw error }
        try? FileSystem.remove(file.path)
      }
      try DurableDirectory.sync(directory)
      return .stored(path)
    }
  }

  /// Runs a step on the file, unless the transfer is over, and reports how it has ended.
  private func attempt(_ step: (borrowing File) throws(SystemCallError) -> Event) {
    executor.checkIsolated()
    guard !isOver else { return }
    let event: Event
    do {
      if file == nil { file = try File(temporaryIn: directory, prefix: "tmp") }
      event = try step(file!)
    } catch {
      event = .failed("\(error)")
    }
    switch event {
    case .wrote: break
    case .stored:
      isOver = true
      file = nil
    case .failed: discard()
    }
    report(event)
  }

  private func discard() {
    executor.checkIsolated()
    isOver = true
    if let path = file?.path { try? FileSystem.remove(path) }
    file = nil
  }
}
