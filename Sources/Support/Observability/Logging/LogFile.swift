import ApusActors
import ApusBase
import ApusHTTP
import Glibc

/// The file or named pipe at a path. If somebody removes or replaces it, the path is opened again.
///
/// With a rotation, a file that has grown to its limit is put aside as `name-<time>.ext`. A disk that
/// refuses that keeps the present file: lines are worth more than the limit. Unchecked: its
/// ``LineWriter``'s thread alone writes.
public final class LogFile: @unchecked Sendable {
  private let path: String
  private let mode: mode_t
  /// False for a pipe or a device, whose place no file may take.
  private let isRegular: Bool
  private let rotation: LogRotation?
  private let spaceLimit: LogSpaceLimit?
  /// Nil while there is nothing to write to.
  private var file: File?
  private var bytes = 0
  /// Whether the file ends within a line, as it can after a power cut.
  private var isTorn = false
  /// Compressing takes seconds, in which lines would pile up.
  private let compressor: ThreadExecutor?

  /// - Throws: ``LogSinkError`` if the file cannot be opened for appending.
  init(path: String, mode: mode_t, rotation: LogRotation?, spaceLimit: LogSpaceLimit? = nil)
    throws(LogSinkError)
  {
    do { isRegular = try FileStatus(path)?.kind ?? .regular == .regular } catch {
      throw LogSinkError(description: "couldn't open sink \(path.goQuoted): \(error)")
    }
    self.path = path
    self.mode = mode
    self.spaceLimit = spaceLimit
    self.rotation = isRegular ? rotation : nil
    compressor = rotation?.compresses == true ? try? ThreadExecutor(name: "apus-log-gzip") : nil
    if let error = reopen(), !lacksReader(error) {
      throw LogSinkError(description: "couldn't open sink \(path.goQuoted): \(error)")
    }
  }

  /// Makes sure that the next lines go where the path leads. It waits for the first reader of a pipe.
  func followPath() {
    let held = try? file?.status()
    if let named = try? FileStatus(path), named.identity == held?.identity {
      // logrotate's `copytruncate` empties the file in place.
      bytes = named.byteCount
      return
    }
    // A renamed file is better than none, but lines in a removed one would be lost uncounted.
    if isRegular, held?.linkCount == 0 { file = nil }
    while let error = reopen(), lacksReader(error) { blockThread(for: .milliseconds(100)) }
  }

  /// Writes a line, into a new file if this one would grow beyond its limit.
  /// False if the disk did not take it whole.
  func write(_ line: [UInt8], at time: LogTime) -> Bool {
    guard file != nil else { return false }
    if let rotation, bytes > 0, bytes + line.count > rotation.fileBytesMax {
      rotate(rotation, at: time)
    }
    let line = isTorn ? [UInt8(ascii: "\n")] + line : line
    do { try file?.write(line) } catch {
      // Only a file that we rotate is surely ours alone, so that a partial line can be taken back.
      let partial = ((try? file?.byteCount()) ?? bytes) - bytes
      if rotation != nil, partial > 0, partial < line.count { try? file?.truncate(to: bytes) }
      examineEnd()
      return false
    }
    bytes += line.count
    isTorn = false
    return true
  }

  /// - Returns: the error, if the previous file stays.
  private func reopen() -> SystemCallError? {
    let flags = O_WRONLY | O_APPEND | (isRegular ? O_CREAT : O_NONBLOCK)
    do { file = try File(path, flags, mode: mode) } catch { return error }
    examineEnd()
    return nil
  }

  /// See fifo(7).
  private func lacksReader(_ error: SystemCallError) -> Bool {
    error.errno == ENXIO && (try? FileStatus(path))?.kind == .pipe
  }

  private func examineEnd() {
    guard isRegular else { return }
    bytes = (try? file?.byteCount()) ?? 0
    let last = bytes > 0 ? try? File(path, O_RDONLY | O_NONBLOCK).read(1, at: bytes - 1).first : nil
    isTorn = last != nil && last != UInt8(ascii: "\n")
  }

  private func rotate(_ rotation: LogRotation, at time: LogTime) {
    let names = LogFileNames(path: path)
    let backup = names.backup(at: time, isLocal: rotation.usesLocalTime)
    do { try FileSystem.rename(path, to: backup) } catch { return }
    guard reopen() == nil else {
      try? FileSystem.rename(backup, to: path, replacing: true)
      return
    }
    let housekeeping = LogHousekeeping(
      names: names, rotation: rotation, spaceLimit: spaceLimit, now: time.seconds)
    if let compressor {
      compressor.execute { housekeeping.run() }
    } else {
      housekeeping.run()
    }
  }
}

/// How a log file and those before it are called.
struct LogFileNames: Sendable {
  /// With the slash at its end; empty for the working directory.
  let folder: String
  let stem: String
  let suffix: String

  init(path: String) {
    let slash = path.lastIndex(of: "/")
    folder = slash.map { String(path[...$0]) } ?? ""
    let name = slash.map { String(path[path.index(after: $0)...]) } ?? path
    let dot = name.lastIndex(of: ".")
    stem = dot.map { String(name[..<$0]) } ?? name
    suffix = dot.map { String(name[$0...]) } ?? ""
  }

  /// `folder/stem-2026-01-31T09-05-00.123.log`.
  func backup(at time: LogTime, isLocal: Bool) -> String {
    var shown = time
    if !isLocal { shown.zoneOffset = 0 }
    var encoder = LogLineEncoder(format: .console)
    encoder.timestamp(shown)
    // Down to milliseconds, and without characters that file names had better not hold.
    let text = String(decoding: encoder.bytes.prefix(23), as: UTF8.self)
    return folder + stem + "-" + String(text.map { $0 == ":" ? "-" : $0 }) + suffix
  }

  /// Whether `name` is a file put aside, compressed or not.
  func isBackup(_ name: String) -> Bool {
    guard name.hasPrefix(stem + "-") else { return false }
    var rest = name.dropFirst(stem.count + 1)
    if rest.hasSuffix(".gz") { rest = rest.dropLast(3) }
    guard rest.hasSuffix(suffix) else { return false }
    let time = rest.dropLast(suffix.count)
    return time.count == 23
      && time.allSatisfy { ("0"..."9").contains($0) || $0 == "-" || $0 == "T" || $0 == "." }
  }
}

/// Compresses and removes files that were put aside.
private struct LogHousekeeping: Sendable {
  let names: LogFileNames
  let rotation: LogRotation
  let spaceLimit: LogSpaceLimit?
  /// Unix seconds.
  let now: Int64

  func run() {
    var backups = list()
    if rotation.backupsMax > 0, backups.count > rotation.backupsMax {
      for name in backups[rotation.backupsMax...] { try? FileSystem.remove(names.folder + name) }
      backups.removeSubrange(rotation.backupsMax...)
    }
    for name in backups {
      let path = names.folder + name
      if rotation.daysMax > 0, let age = age(of: path), age > Int64(rotation.daysMax) * 86_400 {
        try? FileSystem.remove(path)
      } else if rotation.compresses, !name.hasSuffix(".gz") {
        compress(path)
      }
    }
    spaceLimit?.enforce(on: list().map { names.folder + $0 })
  }

  /// Names, newest first: they sort by time.
  private func list() -> [String] {
    let found = (try? Directory.names(names.folder.isEmpty ? "." : names.folder)) ?? []
    return found.filter(names.isBackup).reversed()
  }

  private func age(of path: String) -> Int64? {
    (try? FileStatus(path)).map { now - $0.modified.components.seconds }
  }

  /// The compressed file appears as a whole or not at all.
  private func compress(_ path: String) {
    guard let source = try? File(path, O_RDONLY), let count = try? source.byteCount(), count > 0,
      count <= Int(UInt32.max),
      let bytes = mmap(nil, count, PROT_READ, MAP_PRIVATE, source.descriptor, 0),
      bytes != MAP_FAILED
    else { return }
    let packed = Gzip.compress(UnsafeRawBufferPointer(start: bytes, count: count))
    munmap(bytes, count)
    if (try? WholeFile.replace(path + ".gz", with: packed, syncs: false)) != nil {
      try? FileSystem.remove(path)
    }
  }
}
