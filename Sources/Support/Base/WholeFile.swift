internal import Glibc

/// Small files, read at once: certificates, keys, configuration.
public enum WholeFile {
  /// Files of `/proc`, which have no size, too.
  /// - Parameter bytesMax: about where reading ends, though there be more.
  public static func read(_ path: String, bytesMax: Int = .max) throws(PathError) -> Bytes {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw PathError("open", path) }
    defer { close(descriptor) }
    var bytes = Bytes()
    var buffer = Bytes(repeating: 0, count: 1 << 14)
    while bytes.count < bytesMax {
      let count = Glibc.read(descriptor, &buffer, buffer.count)
      if count < 0, Glibc.errno == EINTR { continue }
      guard count >= 0 else { throw PathError("read", path) }
      if count == 0 { break }
      bytes += buffer[..<count]
    }
    return bytes
  }

  /// Makes the file, or replaces what is in it. Not durable, and not in one step.
  public static func write(_ bytes: Bytes, to path: String) throws(PathError) {
    let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw PathError("open", path) }
    defer { close(descriptor) }
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
      if count < 0, Glibc.errno == EINTR { continue }
      guard count >= 0 else { throw PathError("write", path) }
      rest = rest.dropFirst(count)
    }
  }
}
