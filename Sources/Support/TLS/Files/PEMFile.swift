public import ApusBase
import CApusOpenSSL
import Glibc
import Synchronization

/// Reads and writes the files that hold certificates and keys.
public enum PEMFile {
  /// A pipe can be read only once, but several ports may use it.
  private static let pipes = Mutex<[String: Bytes]>([:])

  public static func read(_ path: String) throws(TLSError) -> Bytes {
    guard !Secrets.hasPrivateKey(path) else { throw TLSError(Secrets.privateKeyProblem) }
    if let bytes = pipes.withLock({ $0[path] }) { return bytes }
    let isPipe = (try? FileStatus(path))?.kind == .pipe
    let bytes: Bytes
    do { bytes = try WholeFile.read(path) } catch {
      var failure = TLSError(error.description)
      failure.isFailedLook = !error.isAbsence && error.errno != EACCES
      throw failure
    }
    guard !bytes.starts(with: [0xff, 0xfe]), !bytes.starts(with: [0xfe, 0xff]) else {
      throw TLSError("\(path) is encoded as UTF-16; convert it to UTF-8")
    }
    if isPipe { pipes.withLock { $0[path] = bytes } }
    return bytes
  }

  /// Returns nil if a file is missing, damaged or another user's, so that it may be made anew.
  public static func ifUsable<Value>(
    _ read: @autoclosure () throws(TLSError) -> Value
  ) throws(TLSError) -> Value? {
    do throws(TLSError) { return try read() } catch {
      if error.isFailedLook { throw error } else { return nil }
    }
  }

  /// Replaces a file atomically and durably, because a member may read it at any moment.
  ///
  /// - Parameter isSecret: the file gets mode 0600 instead of 0644.
  public static func write(_ bytes: Bytes, to path: String, isSecret: Bool) throws(TLSError) {
    do { try WholeFile.replace(path, with: bytes, mode: isSecret ? 0o600 : 0o644) } catch {
      throw TLSError(error.description)
    }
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
