// The Unix socket of a running launcher.

import ApusActors
import ApusBase
import Glibc

/// The socket's address; keeps a folder open where the path is too long for an address.
final class ControlSocket {
  /// What fits into a Unix socket's address.
  private static let pathBytesMax = 107

  let address: StreamAddress
  private let folder: File?

  /// - Throws: ``ControlError`` if the folder cannot be opened.
  init(path: String) throws(ControlError) {
    guard path.utf8.count > Self.pathBytesMax else {
      address = .unix(path: path)
      folder = nil
      return
    }
    do {
      let opened = try File(Path.directory(of: path), O_RDONLY | O_DIRECTORY)
      address = .unix(path: "/proc/self/fd/\(opened.descriptor)/\(Path.name(of: path))")
      folder = consume opened
    } catch {
      throw ControlError("\(error)")
    }
  }
}
