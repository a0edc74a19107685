import ApusBase
import ApusStorage
import Glibc
import StoreActor

extension StoreLocation {
  /// The records of a store that may be damaged.
  static func readable(
    _ directory: String, timeout: Duration
  ) throws(BackendError) -> ReadableRecords {
    try whenUnused(timeout: timeout) { () throws(BackendError) in
      try ReadableRecords(directory: directory)
    }
  }

  /// Repeats `open` while another process has the store open.
  ///
  /// - Parameter timeout: zero waits without limit.
  static func whenUnused<Opened>(
    timeout: Duration, _ open: () throws(BackendError) -> Opened
  ) throws(BackendError) -> Opened {
    let deadline = ContinuousClock.now + timeout
    while true {
      do throws(BackendError) { return try open() } catch {
        guard case .directoryInUse = error, timeout == .zero || ContinuousClock.now < deadline
        else { throw error }
        blockThread(for: .milliseconds(100))
      }
    }
  }
}
