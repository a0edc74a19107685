import ApusBase
import CApusIntrinsics
import Glibc

/// Disk space that the store sets aside so that it can free more when the disk is full.
///
/// A compaction must write new LMDB pages, and a value file can be deleted only after its live
/// values are copied. The reserve is a preallocated file without a name: backups do not see it,
/// and it disappears with the process. A file system that cannot make one has no reserve.
final class DiskReserve {
  /// Half a value file, which is the most that a collection moves, and one step for LMDB pages.
  static let bytesMax = 40 << 20
  private static let stepBytes = 8 << 20
  /// O_TMPFILE, which the C library declares only with GNU extensions.
  private static let unnamedFile = 0o20000000 | O_DIRECTORY

  private var file: File?
  private var byteCount = 0

  /// Grows the reserve to suit a store of `storeBytes`, unless that would fill the disk.
  func replenish(in directory: String, storeBytes: Int) {
    let wanted = min(Self.bytesMax, storeBytes / 2 / Self.stepBytes * Self.stepBytes)
    guard wanted > byteCount,
      Directory.freeBytes(at: directory) ?? 0 >= wanted - byteCount + Self.stepBytes
    else { return }
    if file == nil { file = try? File(directory, Self.unnamedFile | O_WRONLY) }
    guard let descriptor = file?.descriptor else { return }
    if fallocate(descriptor, 0, 0, Int64(wanted)) == 0 {
      byteCount = wanted
    } else {
      try? file?.truncate(to: byteCount)
    }
  }

  /// Returns the space to the file system. False if there was none.
  @discardableResult
  func release() -> Bool {
    file = nil
    defer { byteCount = 0 }
    return byteCount > 0
  }
}
