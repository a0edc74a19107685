import ApusBase
import Glibc

/// The file of `--audit-log`. Any thread may write to it, and none waits for the disk.
public final class AuditLog: Sendable {
  /// Holds about 30,000 typical lines while the disk stalls.
  private static let waitingBytesMax = 8 << 20

  private let writer: LineWriter

  /// - Parameter sink: the server log, with which this log is flushed when the process ends.
  public init(path: String, rotation: LogRotation, lostLines: Counter, sink: LogSink)
    throws(LogSinkError)
  {
    let hasLimit = rotation.backupsMax > 0 || rotation.daysMax > 0
    let spaceLimit = hasLimit ? nil : LogSpaceLimit(log: EtcdLogger(sink: sink))
    writer = try LineWriter(
      Self.open(path, rotation, spaceLimit), bytesMax: Self.waitingBytesMax, lostLines: lostLines
    ) { count in
      var line = AuditLine()
      line.add("lost-lines", Int64(count))
      return line.finished()
    }
    sink.alsoFlush(writer)
  }

  public func write(_ line: consuming AuditLine) { writer.append(line.finished()) }

  private static func open(_ path: String, _ rotation: LogRotation, _ spaceLimit: LogSpaceLimit?)
    throws(LogSinkError) -> LogOutput
  {
    let status: FileStatus?
    do { status = try FileStatus(path, followingLinks: false) } catch {
      throw LogSinkError(description: "cannot open the audit log: \(error)")
    }
    let isPlain = status?.kind ?? .regular == .regular
    // A pipe, or a link such as /dev/stdout, must be neither renamed nor restricted.
    let output = try LogOutput.open(
      path: path, mode: 0o600, rotation: isPlain ? rotation : nil, spaceLimit: spaceLimit)
    guard !isPlain || (status?.permissions ?? 0) & 0o077 == 0 || chmod(path, 0o600) == 0 else {
      throw LogSinkError(
        description: "cannot make the audit log \(path) private: \(SystemText.error(errno)); "
          + "give the file to the member's user")
    }
    return output
  }
}
