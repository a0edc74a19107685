import ApusBase
import Glibc

/// One open destination. Descriptors stay open as long as the process.
public enum LogOutput: Sendable {
  case descriptor(Int32)
  case journal(LogJournal)
  case rotating(RotatingLogFile)

  public static func isFile(_ name: String) -> Bool {
    !["default", "stderr", "stdout", "systemd/journal", "/dev/null"].contains(name)
  }

  /// `/dev/null` anywhere yields no output at all; names that mean the same are opened once.
  /// - Parameter rotation: for the first file.
  public static func open(
    _ names: [String], rotation: LogRotation? = nil
  ) throws(LogSinkError) -> [LogOutput] {
    if names.contains("/dev/null") { return [] }
    if names == ["systemd/journal"] {
      let program = ProcessArguments.all.first.map { LogFileNames(path: $0).stem } ?? "apus"
      return [.journal(try LogJournal(identifier: program))]
    }
    let rotated = rotation == nil ? nil : names.first(where: isFile)
    var outputs: [LogOutput] = []
    if let rotation, let rotated {
      outputs.append(.rotating(try RotatingLogFile(path: rotated, rotation: rotation)))
    }
    var descriptors: [Int32] = []
    var opened: [String] = []
    for name in names where name != rotated && !opened.contains(name) {
      opened.append(name)
      let descriptor: Int32
      switch name {
      case "default", "stderr": descriptor = STDERR_FILENO
      case "stdout": descriptor = STDOUT_FILENO
      default: descriptor = try openFile(name)
      }
      if !descriptors.contains(descriptor) { descriptors.append(descriptor) }
    }
    return outputs + descriptors.map { .descriptor($0) }
  }

  static func openFile(_ name: String, mode: mode_t = 0o666) throws(LogSinkError) -> Int32 {
    let descriptor = Glibc.open(name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, mode)
    guard descriptor >= 0 else {
      throw LogSinkError(
        description: "couldn't open sink \(name.goQuoted): open \(name): \(SystemText.error(errno))"
      )
    }
    return descriptor
  }

  /// Writes the whole line, and waits for that as long as it takes; false if the output is broken or full.
  public func write(_ line: LogLine) -> Bool {
    switch self {
    case .journal(let journal): journal.write(line.bytes, level: line.level)
    case .rotating(let file): file.write(line.bytes, at: line.time)
    case .descriptor(let descriptor):
      line.bytes.withUnsafeBytes { Self.write($0, to: descriptor) }
    }
  }

  public static func write(_ line: UnsafeRawBufferPointer, to descriptor: Int32) -> Bool {
    var rest = line
    while let base = rest.baseAddress, rest.count > 0 {
      let written = Glibc.write(descriptor, base, rest.count)
      if written > 0 {
        rest = UnsafeRawBufferPointer(rebasing: rest[written...])
      } else if written < 0, errno == EAGAIN {
        // A terminal shared with another program may be non-blocking.
        var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        poll(&waiting, 1, -1)
      } else if written == 0 || errno != EINTR {
        return false
      }
    }
    return true
  }
}
