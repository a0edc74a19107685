// Progress of work that tells none.

import Glibc
import Synchronization

/// Shows how a file grows while somebody writes it, until ``stop()``.
public final class GrowingFile: Sendable {
  private let bar: Mutex<ProgressBar?>

  /// - Parameter total: the size to be expected.
  public init(_ title: String, path: String, total: Int) {
    bar = Mutex(ProgressBar(title, total: total))
    Task.detached { [self] in
      var seen = 0
      while true {
        let size = max(Self.byteCount(path), seen)
        guard advance(size - seen) else { return }
        seen = size
        try? await Task.sleep(for: .milliseconds(100))
      }
    }
  }

  /// Takes the line away.
  public func stop() {
    bar.withLock {
      $0?.clear()
      $0 = nil
    }
  }

  /// - Returns: false once it was stopped.
  private func advance(_ amount: Int) -> Bool {
    bar.withLock {
      $0?.advance(amount)
      return $0 != nil
    }
  }

  private static func byteCount(_ path: String) -> Int {
    var status = stat()
    return stat(path, &status) == 0 ? Int(status.st_size) : 0
  }
}
