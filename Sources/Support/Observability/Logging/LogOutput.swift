import ApusBase
import Glibc

/// One open destination.
public enum LogOutput: Sendable {
  case descriptor(Int32)
  case journal(LogJournal)
  case file(LogFile)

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
    var opened: Set<String> = []
    for name in names where opened.insert(name == "default" ? "stderr" : name).inserted {
      switch name {
      case "default", "stderr": outputs.append(.descriptor(STDERR_FILENO))
      case "stdout": outputs.append(.descriptor(STDOUT_FILENO))
      case rotated: outputs.append(try open(path: name, mode: 0o600, rotation: rotation))
      default: outputs.append(try open(path: name, mode: 0o666, rotation: nil))
      }
    }
    return outputs
  }

  static func open(
    path: String, mode: mode_t, rotation: LogRotation?, spaceLimit: LogSpaceLimit? = nil
  ) throws(LogSinkError) -> LogOutput {
    // `/dev/stdout` cannot be opened if it is a socket, as under systemd, or another user's pipe.
    if let named = try? FileStatus(path), named.kind != .regular {
      for standard in [STDOUT_FILENO, STDERR_FILENO]
      where named.identity == (try? File(unowned: standard).status())?.identity {
        return .descriptor(standard)
      }
    }
    return .file(try LogFile(path: path, mode: mode, rotation: rotation, spaceLimit: spaceLimit))
  }

  /// Writes the whole line, and waits for that as long as it takes; false if the output is broken or full.
  public func write(_ line: LogLine) -> Bool {
    switch self {
    case .journal(let journal): journal.write(line.bytes, level: line.level)
    case .file(let file): file.write(line.bytes, at: line.time)
    case .descriptor(let descriptor): (try? File(unowned: descriptor).write(line.bytes)) != nil
    }
  }
}
