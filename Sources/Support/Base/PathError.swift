internal import Glibc

/// A call on a file or directory failed.
public struct PathError: Error, Equatable, CustomStringConvertible {
  public let call: String
  public let path: String
  public let errno: Int32

  /// - Parameter errno: as the call has left it.
  init(_ call: String, _ path: String, errno: Int32 = Glibc.errno) {
    self.call = call
    self.path = path
    self.errno = errno
  }

  /// As Go says it: `open P: no such file or directory`.
  public var description: String { "\(call) \(path): \(SystemText.error(errno))" }
}
