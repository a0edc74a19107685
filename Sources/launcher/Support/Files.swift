// Small files and paths. Everything here blocks for a few system calls.

import ApusBase
import Glibc

enum Files {
  /// Reads a whole file of at most `bytesMax`; files of `/proc`, which have no size, too.
  static func read(_ path: String, bytesMax: Int = 16 << 20) throws(SystemCallError) -> String {
    String(decoding: try readBytes(path, bytesMax: bytesMax), as: UTF8.self)
  }

  static func readBytes(_ path: String, bytesMax: Int) throws(SystemCallError) -> [UInt8] {
    do { return try WholeFile.read(path, bytesMax: bytesMax) } catch {
      throw SystemCallError("read", path, errno: error.errno)
    }
  }

  /// Returns false if the system refuses.
  @discardableResult
  static func writeAll(_ descriptor: Int32, _ text: String) -> Bool {
    WholeFile.write(Bytes(text.utf8), toDescriptor: descriptor)
  }

  /// Renames a folder to `name`, or to `name.2`, `name.3` and so on if there is one already.
  ///
  /// - Returns: its new path.
  static func putAside(_ path: String, as name: String) throws(SystemCallError) -> String {
    var target = name
    var number = 1
    while Path.exists(target) {
      number += 1
      target = "\(name).\(number)"
    }
    guard rename(path, target) == 0 else { throw SystemCallError("rename", path) }
    return target
  }

  /// Makes a folder, and those above it, for the owner only. A folder that exists is left as it is.
  static func makeDirectory(_ path: String) throws(SystemCallError) {
    if Path.isDirectory(path) { return }
    let parent = Path.directory(of: path)
    if parent != path && !Path.exists(parent) { try makeDirectory(parent) }
    if mkdir(path, 0o700) != 0 && errno != EEXIST {
      throw SystemCallError("create directory", path)
    }
    guard Path.isDirectory(path) else {
      throw SystemCallError("create directory", path, errno: ENOTDIR)
    }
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

  /// The absolute path without symbolic links; the path itself if nothing is there.
  static func realPath(_ path: String) -> String {
    guard let resolved = realpath(path, nil) else { return path }
    defer { free(resolved) }
    return String(cString: resolved)
  }

  /// The names in a folder, sorted; none if it cannot be read.
  static func entries(of path: String) -> [String] {
    (try? Directory.names(path)) ?? []
  }
}
