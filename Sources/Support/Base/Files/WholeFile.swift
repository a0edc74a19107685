internal import Glibc

/// Small files, read at once: certificates, keys, configuration.
public enum WholeFile {
  private static let pieceBytes = 1 << 14

  /// Files of `/proc`, which have no size, too.
  /// - Parameter bytesMax: about where reading ends, though there be more.
  public static func read(_ path: String, bytesMax: Int = .max) throws(SystemCallError) -> Bytes {
    let file = try File(path, O_RDONLY)
    var bytes = Bytes()
    while bytes.count < bytesMax {
      let piece = try file.read(pieceBytes)
      bytes += piece
      if piece.count < pieceBytes { break }
    }
    return bytes
  }

  public static func readIfPresent(
    _ path: String, bytesMax: Int = .max
  ) throws(SystemCallError) -> Bytes? {
    do throws(SystemCallError) { return try read(path, bytesMax: bytesMax) } catch {
      if error.isAbsence { return nil } else { throw error }
    }
  }

  /// Makes the file, or replaces what is in it. Not durable, and not in one step.
  public static func write(_ bytes: Bytes, to path: String) throws(SystemCallError) {
    try File(path, O_WRONLY | O_CREAT | O_TRUNC).write(bytes)
  }

  /// Replaces a file atomically, so that neither a reader nor a crash finds half of it. The new file
  /// keeps the owner of the old one, so that root can change the files of a service user.
  ///
  /// - Parameters:
  ///   - mode: with nil, the file keeps its mode.
  ///   - syncs: with false, a power cut may leave the file empty or unchanged.
  public static func replace(
    _ path: String, with bytes: Bytes, mode: UInt32? = 0o600, syncs: Bool = true
  ) throws(SystemCallError) {
    let (temporary, old) = (path + ".tmp", try FileStatus(path))
    // A leftover file might have a wider mode, or be a link.
    try? FileSystem.remove(temporary)
    let file = try File(temporary, O_WRONLY | O_CREAT | O_EXCL)
    // Only root may give a file away; other users keep it.
    if let old { _ = fchown(file.descriptor, old.user, old.group) }
    fchmod(file.descriptor, mode ?? old?.permissions ?? 0o600)
    do {
      try file.write(bytes)
      if syncs { try file.sync() }
      try FileSystem.rename(temporary, to: path, replacing: true)
    } catch {
      try? FileSystem.remove(temporary)
      throw SystemCallError("write", path, errno: error.errno)
    }
    if syncs { try DurableDirectory.syncName(of: path) }
  }

  public static func replace(
    _ path: String, with text: String, mode: UInt32? = 0o600, syncs: Bool = true
  ) throws(SystemCallError) {
    try replace(path, with: Bytes(text.utf8), mode: mode, syncs: syncs)
  }
}
