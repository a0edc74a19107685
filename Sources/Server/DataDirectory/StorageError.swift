import ApusBase
import Glibc

/// Why a data directory cannot be used. The text says what to do.
public struct StorageError: Error, Equatable, CustomStringConvertible {
  public let description: String
  /// Whether the member has lost data that it may have acknowledged. It is false if the files may
  /// only be mixed up, which needs an operator.
  public let isLoss: Bool

  public init(_ description: String, isLoss: Bool = false) {
    self.description = description
    self.isLoss = isLoss
  }

  /// A system call has just failed, and `errno` says why.
  public static func system(_ action: String, _ path: String) -> StorageError {
    StorageError("cannot \(action) \(path): \(SystemText.error(errno))")
  }
}
