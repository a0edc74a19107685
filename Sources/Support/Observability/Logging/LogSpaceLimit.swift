import ApusBase
import Glibc

/// Keeps the old files of an audit log from filling the disk, if the operator has set no limit.
///
/// They may be evidence, so a file goes only for lack of space: when the files take more than is still
/// free. A tenth of the disk is always theirs, so that they outlast a disk that something else fills.
struct LogSpaceLimit: Sendable {
  let log: EtcdLogger

  /// - Parameter paths: newest first. The first one always stays.
  func enforce(on paths: [String]) {
    var disk = statvfs()
    // Some FUSE file systems report zero for every figure.
    guard let newest = paths.first, statvfs(newest, &disk) == 0, disk.f_blocks > 0 else { return }
    let (capacity, free) = (
      Int(clamping: disk.f_blocks * disk.f_frsize), Int(clamping: disk.f_bavail * disk.f_frsize)
    )
    let sizes = paths.map { (try? FileStatus($0))?.byteCount ?? 0 }
    var total = sizes.reduce(0, +)
    let limit = max(total / 2 + free / 2, capacity / 10)
    for (path, size) in zip(paths, sizes).dropFirst().reversed() where total > limit {
      guard (try? FileSystem.removeExisting(path)) != nil else { continue }
      total -= size
      log.warn(
        "deleted the oldest file of the audit log, which would otherwise fill the disk",
        ("path", path),
        (
          "advice",
          "move old files elsewhere in time, or set maxbackups or maxage in "
            + "--log-rotation-config-json"
        ))
    }
  }
}
