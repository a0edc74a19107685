public import ApusBase
import CApusOpenSSL
import Glibc

/// Reads and writes the files that hold certificates and keys.
public enum PEMFile {
  public static func read(_ path: String) throws(TLSError) -> Bytes {
    do { return try WholeFile.read(path) } catch { throw TLSError(error.description) }
  }

  /// Replaces a file atomically and durably, because a member may read it at any moment. The new
  /// file keeps the owner of the old one, so that root can renew the files of a service user.
  ///
  /// - Parameter isSecret: the file gets mode 0600 instead of 0644.
  public static func write(_ bytes: Bytes, to path: String, isSecret: Bool) throws(TLSError) {
    let temporary = path + ".tmp"
    // A leftover file might have a wider mode, or be a link.
    unlink(temporary)
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw TLSError("open \(temporary): \(SystemText.error(errno))") }
    defer { close(descriptor) }
    var old = stat()
    // Only root may give a file away; other users keep it.
    if stat(path, &old) == 0 { _ = fchown(descriptor, old.st_uid, old.st_gid) }
    if !isSecret { fchmod(descriptor, 0o644) }
    do throws(PathError) {
      try WholeFile.write(bytes, to: temporary)
    } catch {
      unlink(temporary)
      throw TLSError(error.description)
    }
    guard fsync(descriptor) == 0, rename(temporary, path) == 0 else {
      let reason = SystemText.error(errno)
      unlink(temporary)
      throw TLSError("write \(path): \(reason)")
    }
    do { try DurableDirectory.syncName(of: path) } catch { throw TLSError(error.description) }
  }

  /// - Parameter write: one of OpenSSL's `PEM_write_bio_` functions.
  static func encode(_ write: (OpaquePointer) -> Int32) throws(TLSError) -> Bytes {
    guard let bio = BIO_new(BIO_s_mem()) else { throw .fromQueue("tls: out of memory") }
    defer { BIO_free(bio) }
    guard write(bio) == 1 else { throw .fromQueue("tls: cannot encode PEM") }
    var bytes = Bytes(repeating: 0, count: BIO_ctrl_pending(bio))
    BIO_read(bio, &bytes, Int32(bytes.count))
    return bytes
  }
}
