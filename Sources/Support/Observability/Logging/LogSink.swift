import ApusBase
import Synchronization

#if canImport(Glibc)
  import Glibc
#endif

/// A moment as a log line shows it.
public struct LogTime: Sendable, Equatable {
  /// Unix time.
  public var seconds: Int64
  public var nanoseconds: Int32
  /// Local time's lead over UTC, seconds.
  public var zoneOffset: Int

  public init(seconds: Int64, nanoseconds: Int32, zoneOffset: Int = 0) {
    self.seconds = seconds
    self.nanoseconds = nanoseconds
    self.zoneOffset = zoneOffset
  }

  /// A moment of ``WallClock`` in the system's time zone.
  public init(_ moment: Duration) {
    let (seconds, attoseconds) = moment.components
    self.init(
      seconds: seconds, nanoseconds: Int32(attoseconds / 1_000_000_000),
      zoneOffset: WallClock.zoneOffset(at: seconds))
  }

  public static func now() -> LogTime { LogTime(WallClock.now) }
}

/// A destination of log lines could not be opened.
public struct LogSinkError: Error, Equatable, CustomStringConvertible {
  public let description: String
}

/// Formats records into lines and hands them to the outputs, in one order for all.
///
/// Usable from every thread. One short lock guards the line buffer; nobody who logs waits for an output
/// (``LineWriter``).
public final class LogSink: Sendable {
  private struct State: ~Copyable {
    var encoder: LogLineEncoder
    var sampler = LogSampler()
  }

  /// Called under the lock, which keeps lines in order.
  private typealias Output = @Sendable (LogLine) -> Void

  /// How long the last words may take to get out.
  private static let flushTime: Duration = .seconds(1)

  private let state: Mutex<State>
  private let format: LogFormat
  private let sampling: Bool
  private let clock: @Sendable () -> LogTime
  private let outputs: [Output]
  private let writers: Mutex<[LineWriter]>
  /// Records below this level are dropped before anything is formatted.
  public let level: LogLevel

  /// Opens the outputs.
  ///
  /// - Throws: ``LogSinkError`` if a file cannot be opened for appending, or there is no journal.
  public convenience init(_ options: LogOptions) throws(LogSinkError) {
    let format = options.format
    var writers: [LineWriter] = []
    for output in try LogOutput.open(options.outputs, rotation: options.rotation) {
      writers.append(
        try LineWriter(output) { Self.lossNotice($0, format, LogTime.now()) })
    }
    self.init(
      options, outputs: writers.map { writer in { writer.append($0) } }, writers: writers,
      clock: LogTime.now)
  }

  /// A sink that hands each line, with its line end, to `write`. `write` is called under the lock.
  public convenience init(
    _ options: LogOptions, clock: @escaping @Sendable () -> LogTime,
    write: @escaping @Sendable ([UInt8]) -> Void
  ) {
    self.init(options, outputs: [{ write($0.bytes) }], writers: [], clock: clock)
  }

  private init(
    _ options: LogOptions, outputs: [Output], writers: [LineWriter],
    clock: @escaping @Sendable () -> LogTime
  ) {
    level = options.level
    format = options.format
    sampling = options.sampling
    self.clock = clock
    self.outputs = outputs
    self.writers = Mutex(writers)
    state = Mutex(State(encoder: LogLineEncoder(format: options.format)))
  }

  /// Standard error, JSON, level info: for messages before the configuration is known. Its caller waits until a
  /// line is written.
  public static func standardError() -> LogSink {
    LogSink(LogOptions(), clock: LogTime.now) { line in
      try? File(unowned: STDERR_FILENO).write(line)
    }
  }

  /// Waits until the outputs have what was logged, but not for ever: the process is about to end.
  public func flush() {
    for writer in writers.withLock({ $0 }) { writer.flush(within: Self.flushTime) }
  }

  /// Makes ``flush()`` wait for another log too, so that every way to end the process covers it.
  func alsoFlush(_ writer: LineWriter) { writers.withLock { $0.append(writer) } }

  /// Writes one line. `fields` adds its fields through the encoder, in order.
  public func write(
    level: LogLevel, logger: String, file: String, line: UInt, message: String,
    isSampled: Bool = true, fields: (inout LogLineEncoder) -> Void
  ) {
    guard level >= self.level, !outputs.isEmpty else { return }
    let time = clock()
    state.withLock { state in
      if sampling, isSampled, !state.sampler.admits(message, level: level, second: time.seconds) {
        return
      }
      Self.encode(
        into: &state.encoder, format, level, time, logger, file, line, message, fields)
      let line = LogLine(bytes: state.encoder.bytes, level: level, time: time)
      for output in outputs { output(line) }
    }
    // After words like these the process ends.
    if level >= .dpanic { flush() }
  }

  private static func lossNotice(_ count: Int, _ format: LogFormat, _ time: LogTime) -> LogLine {
    var encoder = LogLineEncoder(format: format)
    encode(
      into: &encoder, format, .warn, time, "", #fileID, #line,
      "log lines were dropped because this output is too slow"
    ) { $0.add("dropped-lines", count) }
    return LogLine(bytes: encoder.bytes, level: .warn, time: time)
  }

  private static func encode(
    into encoder: inout LogLineEncoder, _ format: LogFormat, _ level: LogLevel, _ time: LogTime,
    _ logger: String, _ file: String, _ line: UInt, _ message: String,
    _ fields: (inout LogLineEncoder) -> Void
  ) {
    encoder.removeAll()
    switch format {
    case .json: encodeJSON(into: &encoder, level, time, logger, file, line, message, fields)
    case .console: encodeConsole(into: &encoder, level, time, logger, file, line, message, fields)
    }
    encoder.raw(UInt8(ascii: "\n"))
  }

  private static func encodeJSON(
    into encoder: inout LogLineEncoder, _ level: LogLevel, _ time: LogTime, _ logger: String,
    _ file: String, _ line: UInt, _ message: String, _ fields: (inout LogLineEncoder) -> Void
  ) {
    encoder.beginObject()
    encoder.key("level")
    encoder.string(level.name)
    encoder.key("ts")
    encoder.raw(UInt8(ascii: "\""))
    encoder.timestamp(time)
    // Closing the quote here keeps the timestamp free of escaping.
    encoder.endQuoted()
    if !logger.isEmpty {
      encoder.key("logger")
      encoder.string(logger)
    }
    encoder.key("caller")
    encoder.raw(UInt8(ascii: "\""))
    encoder.caller(file, line)
    encoder.endQuoted()
    encoder.key("msg")
    encoder.string(message)
    fields(&encoder)
    encoder.endObject()
  }

  private static func encodeConsole(
    into encoder: inout LogLineEncoder, _ level: LogLevel, _ time: LogTime, _ logger: String,
    _ file: String, _ line: UInt, _ message: String, _ fields: (inout LogLineEncoder) -> Void
  ) {
    let tab = UInt8(ascii: "\t")
    encoder.timestamp(time)
    encoder.raw(tab)
    encoder.raw(level.name)
    encoder.raw(tab)
    if !logger.isEmpty {
      encoder.raw(logger)
      encoder.raw(tab)
    }
    encoder.caller(file, line)
    encoder.raw(tab)
    encoder.raw(message)
    let end = encoder.bytes.count
    encoder.raw(tab)
    encoder.beginObject()
    let empty = encoder.bytes.count
    fields(&encoder)
    // Without fields the line ends at the message.
    if encoder.bytes.count == empty { encoder.truncate(to: end) } else { encoder.endObject() }
  }
}

/// Decides which repetitions of a message are dropped.
struct LogSampler: Sendable {
  private struct Key: Hashable {
    let level: LogLevel
    let message: String
  }
  private var second: Int64 = .min
  private var counts: [Key: Int] = [:]

  /// The first 100 of a message per second, then each 100th.
  mutating func admits(_ message: String, level: LogLevel, second now: Int64) -> Bool {
    if now != second {
      second = now
      counts.removeAll(keepingCapacity: true)
    }
    let count = counts[Key(level: level, message: message), default: 0] + 1
    counts[Key(level: level, message: message)] = count
    return count <= 100 || count % 100 == 0
  }
}

extension LogLineEncoder {
  /// `2006-01-02T15:04:05.000000Z`, or `+0100` in place of `Z`.
  public mutating func timestamp(_ time: LogTime) {
    let local = CalendarTime(time.seconds, zoneOffset: time.zoneOffset)
    decimal(local.year, width: 4)
    raw(UInt8(ascii: "-"))
    decimal(local.month, width: 2)
    raw(UInt8(ascii: "-"))
    decimal(local.day, width: 2)
    raw(UInt8(ascii: "T"))
    decimal(local.hour, width: 2)
    raw(UInt8(ascii: ":"))
    decimal(local.minute, width: 2)
    raw(UInt8(ascii: ":"))
    decimal(local.second, width: 2)
    raw(UInt8(ascii: "."))
    decimal(time.nanoseconds / 1_000, width: 6)
    if time.zoneOffset == 0 {
      raw(UInt8(ascii: "Z"))
    } else {
      raw(UInt8(ascii: time.zoneOffset < 0 ? "-" : "+"))
      let minutes = time.zoneOffset.magnitude / 60
      decimal(minutes / 60, width: 2)
      decimal(minutes % 60, width: 2)
    }
  }

  /// The last folder and the file of `file`, a colon and the line number.
  public mutating func caller(_ file: String, _ line: UInt) {
    var slashes = 0
    var start = file.utf8.endIndex
    for index in file.utf8.indices.reversed() {
      if file.utf8[index] == UInt8(ascii: "/") {
        slashes += 1
        if slashes == 2 { break }
      }
      start = index
    }
    raw(file[start...])
    raw(UInt8(ascii: ":"))
    decimal(line)
  }
}
