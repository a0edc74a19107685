// The file that keeps a member's output.

import ApusBase
import Glibc

/// Appends to `<data-dir>/<name>.log`. Writes block for a moment; the page cache takes them.
///
/// A file that has grown to its limit is renamed to `<name>.log.1`, in place of an older one.
struct MemberLog: ~Copyable {
  static let fileBytesMax = 64 << 20

  private static let flags = O_WRONLY | O_CREAT | O_APPEND

  private var file: File
  private var bytes: Int

  init(path: String) throws(SystemCallError) {
    // Swift 6.2 releases a field twice if it was set before a noncopyable type's initialiser throws.
    let opened = try File(path, Self.flags)
    bytes = (try? opened.byteCount()) ?? 0
    file = opened
  }

  /// A full disk must not end the supervisor, so errors are dropped.
  mutating func append(_ chunk: UnsafeRawBufferPointer) {
    if bytes + chunk.count > Self.fileBytesMax { try? rotate() }
    if (try? file.write(chunk)) != nil { bytes += chunk.count }
  }

  private mutating func rotate() throws(SystemCallError) {
    let path = file.path
    try FileSystem.rename(path, to: path + ".1", replacing: true)
    file = try File(path, Self.flags)
    bytes = 0
  }
}
