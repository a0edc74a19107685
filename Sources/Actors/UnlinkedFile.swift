import Base
import CLibUV
import Glibc

/// An open file without a name, closed when its owner goes.
///
/// Pages and blocks are freed by whoever lets go of a file last (unlink(2)). For a large one that takes a tenth of a
/// second and more, and syncs of other files wait for the journal, or for the disk to discard the blocks.
public final class UnlinkedFile: Sendable {
  /// What is freed without anybody feeling it.
  public static let sliceBytes = 8 << 20
  /// With less room on its disk a file is freed at once: somebody may be waiting for that.
  private static let roomBytesMin = 1 << 30
  private static let thread = try? ThreadExecutor(name: "apus-unlink")

  private let descriptor: Int32

  public init(_ descriptor: Int32) { self.descriptor = descriptor }

  deinit { close(descriptor) }

  /// Cuts off its end. True when nothing is left to cut, or when it cannot be: closing it frees the rest.
  public func shrink(by bytes: Int) -> Bool {
    var status = stat()
    // A hard link that somebody made is theirs.
    guard fstat(descriptor, &status) == 0, status.st_nlink == 0, Int(status.st_size) > bytes
    else { return true }
    return ftruncate(descriptor, status.st_size - off_t(bytes)) != 0
  }

  /// `unlink`, but a large file is freed by a thread that nobody waits for.
  ///
  /// - Parameter inSlices: spares other files' syncs, too. Only where no harm is done if a crash brings the name
  ///   back with a part of the content.
  @discardableResult
  public static func unlink(_ path: String, inSlices: Bool) -> Int32 {
    var status = stat()
    guard lstat(path, &status) == 0, status.st_size > sliceBytes,
      Directory.freeBytes(at: path) ?? 0 >= roomBytesMin, let thread
    else { return Glibc.unlink(path) }
    let descriptor = open(path, (inSlices ? O_WRONLY : O_RDONLY) | O_CLOEXEC)
    let (result, error) = (Glibc.unlink(path), errno)
    if descriptor >= 0 {
      thread.execute {
        let file = UnlinkedFile(descriptor)
        while inSlices, !file.shrink(by: sliceBytes) { usleep(10_000) }
      }
    }
    errno = error
    return result
  }
}
