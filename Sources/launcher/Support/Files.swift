// Small files and paths. Everything here blocks for a few system calls.

import ApusBase
import Glibc

/// A system call failed; worded for people.
struct SystemError: Error, CustomStringConvertible {
  let description: String

  init(_ operation: String, errno number: Int32) {
    description = "\(operation): \(SystemText.error(number))"
  }
}

enum Files {
  /// Reads a whole file of at most `bytesMax`; files of `/proc`, which have no size, too.
  static func read(_ path: String, bytesMax: Int = 16 << 20) throws(SystemError) -> String {
    String(decoding: try readBytes(path, bytesMax: bytesMax), as: UTF8.self)
  }

  static func readBytes(_ path: String, bytesMax: Int) throws(SystemError) -> [UInt8] {
    do { return try WholeFile.read(path, bytesMax: bytesMax) } catch {
      throw SystemError("read \(path)", errno: error.errno)
    }
  }

  /// Replaces a file in one step, so that no reader ever sees half of it.
  ///
  /// - Parameters:
  ///   - keepsMode: others may read it if they could before; else it is for the owner only.
  ///   - syncs: it is on the disk when this returns.
  static func replace(
    _ path: String, with text: String, keepsMode: Bool = false, syncs: Bool = false
  ) throws(SystemError) {
    let temporary = path + ".new"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw SystemError("write \(temporary)", errno: errno) }
    let isWritten = writeAll(descriptor, text) && (!syncs || fsync(descriptor) == 0)
    let number = errno
    close(descriptor)
    guard isWritten else { throw SystemError("write \(temporary)", errno: number) }
    var before = stat()
    if keepsMode, stat(path, &before) == 0 { chmod(temporary, before.st_mode & 0o777) }
    guard rename(temporary, path) == 0 else { throw SystemError("write \(path)", errno: errno) }
    if syncs { try syncNames(in: Path.directory(of: path)) }
  }

  private static func syncNames(in folder: String) throws(SystemError) {
    let descriptor = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { if descriptor >= 0 { close(descriptor) } }
    guard descriptor >= 0, fsync(descriptor) == 0 else {
      throw SystemError("sync \(folder)", errno: errno)
    }
  }

  /// Writes everything; false with `errno` set if the system refuses.
  @discardableResult
  static func writeAll(_ descriptor: Int32, _ text: String) -> Bool {
    var text = text
    return text.withUTF8 { bytes in
      var sent = 0
      while sent < bytes.count {
        let count = write(descriptor, bytes.baseAddress?.advanced(by: sent), bytes.count - sent)
        if count < 0 && errno == EINTR { continue }
        if count < 0 { return false }
        sent += count
      }
      return true
    }
  }

  /// Renames a folder to `name`, or to `name.2`, `name.3` and so on if there is one already.
  ///
  /// - Returns: its new path.
  static func putAside(_ path: String, as name: String) throws(SystemError) -> String {
    var target = name
    var number = 1
    while Path.exists(target) {
      number += 1
      target = "\(name).\(number)"
    }
    guard rename(path, target) == 0 else { throw SystemError("rename \(path)", errno: errno) }
    return target
  }

  static func isDirectory(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
  }

  /// Makes a folder, and those above it, for the owner only. A folder that exists is left as it is.
  static func makeDirectory(_ path: String) throws(SystemError) {
    if isDirectory(path) { return }
    let parent = Path.directory(of: path)
    if parent != path && !Path.exists(parent) { try makeDirectory(parent) }
    if mkdir(path, 0o700) != 0 && errno != EEXIST {
      throw SystemError("create directory \(path)", errno: errno)
    }
    guard isDirectory(path) else { throw SystemError("create directory \(path)", errno: ENOTDIR) }
  }

  /// The target of a symbolic link.
  static func linkTarget(_ path: String) -> String? {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: Int(PATH_MAX)) { buffer in
      guard let base = buffer.baseAddress else { return nil }
      let count = readlink(path, base, buffer.count)
      guard count > 0 else { return nil }
      return String(decoding: buffer[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
  }

  /// The names in a folder, sorted; none if it cannot be read.
  static func entries(of path: String) -> [String] {
    (try? Directory.names(path)) ?? []
  }
}
