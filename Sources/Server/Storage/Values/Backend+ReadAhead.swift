import ApusBase
import Glibc

extension Backend {
  /// Linux cuts one hint off at the device's read-ahead size, which is this by default
  /// (`force_page_cache_ra` in mm/readahead.c).
  private static let hintBytes = 128 << 10
  /// What a sync of the WAL may find before it in the disk's queue.
  private static let hintedBytesMax = 1 << 20

  /// Reads the value files into the page cache, the newest first. Blocks the calling thread.
  ///
  /// A start reads only the tree, and a list would fetch the values in random order.
  public func readValuesAhead(bytesMax: Int) {
    let files = values.files.all.sorted { $0.key > $1.key }.map { ($1.path, $1.byteCount) }
    var bytesLeft = bytesMax
    for (path, byteCount) in files where bytesLeft > 0 {
      // It may have been collected meanwhile.
      guard let file = try? File(path, O_RDONLY) else { continue }
      for offset in stride(from: 0, to: min(byteCount, bytesLeft), by: Self.hintBytes) {
        posix_fadvise(file.descriptor, off_t(offset), off_t(Self.hintBytes), POSIX_FADV_WILLNEED)
        _ = try? file.read(1, at: max(0, offset - Self.hintedBytesMax))
      }
      bytesLeft -= byteCount
    }
  }
}
