// Small files and paths. Everything here blocks for a few system calls.

import ApusBase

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
    (try? File(unowned: descriptor).write(Bytes(text.utf8))) != nil
  }

  /// Renames a folder to `name`, or to `name.2`, `name.3` and so on if there is one already.
  ///
  /// - Returns: its new path.
  static func putAside(_ path: String, as name: String) throws(SystemCallError) -> String {
    var target = name
    var number = 1
    while try FileSystem.isNameTaken(target) {
      number += 1
      target = "\(name).\(number)"
    }
    try FileSystem.rename(path, to: target)
    return target
  }

  /// Makes a private folder in `TMPDIR`, and returns its absolute path.
  static func makeTemporaryDirectory(_ prefix: String) throws(SystemCallError) -> String {
    let parent = ProcessEnvironment.variables["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
    return try Directory.makeTemporary(Path.join(realPath(parent), prefix + "-"))
  }

  static let program = (try? FileSystem.linkTarget("/proc/self/exe")) ?? ""

  /// Where the launcher's own program is, and with it the others.
  static var programDirectory: String { Path.directory(of: program) }

  /// For comparing paths. One that cannot be resolved is equal only to itself.
  static func realPath(_ path: String) -> String { (try? FileSystem.resolved(path)) ?? path }
}
