internal import Glibc

/// A system call has failed.
public struct SystemCallError: Error, Equatable, CustomStringConvertible {
  public let call: String
  /// What the call was made for, which is usually a path.
  public let subject: String
  public let errno: Int32

  /// - Parameter errno: with nil, the value that the last call has left.
  public init(_ call: String, _ subject: String, errno: Int32? = nil) {
    self.errno = errno ?? Glibc.errno
    self.call = call
    self.subject = subject
  }

  /// Whether the system has found that there is no such file, and has not merely failed to look.
  public var isAbsence: Bool { errno == ENOENT || errno == ENOTDIR }

  public var reason: String { SystemText.error(errno) }

  /// In Go's words, such as `open P: no such file or directory`.
  public var description: String { "\(call) \(subject): \(reason)" }
}
