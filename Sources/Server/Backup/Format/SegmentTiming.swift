/// Identifies a wall clock for as long as one process reads it and nobody sets it.
public struct ClockID: Hashable, Sendable {
  /// A random number of the process, which is never 0.
  var process: UInt32
  /// How often the process has seen its clock jump.
  var jumps: UInt32 = 0
}

/// What the times in a segment are worth. It is part of the name, so a listing shows it.
public struct SegmentTiming: Hashable, Sendable {
  enum Kind: String {
    /// The writer applied each entry within ``SegmentTiming/tolerance`` of its commit.
    case exact
    /// The writer may have applied the entries much later, for example after a restart.
    case late
    /// Like `late`, but the entries change nothing that a restore keeps.
    case idle
  }

  /// The largest delay, and the largest difference between clocks, that count as none.
  public static let tolerance: ArchiveTime = 2000

  var kind: Kind
  /// The time of the first entry if it is exact. Otherwise a time before its commit, or 0.
  var begin: ArchiveTime
  var clock: ClockID

  var fields: String {
    "\(kind.rawValue)-\(begin)-\(String(clock.process, radix: 16))-\(clock.jumps)"
  }

  /// Whether entries with the two timings can share a file.
  func matches(_ other: SegmentTiming) -> Bool { kind == other.kind && clock == other.clock }
}

extension SegmentTiming {
  init?(fields: [Substring]) {
    guard fields.count == 4, let kind = Kind(rawValue: String(fields[0])),
      let begin = ArchiveTime(fields[1]), let process = UInt32(fields[2], radix: 16),
      let jumps = UInt32(fields[3])
    else { return nil }
    self.init(kind: kind, begin: begin, clock: ClockID(process: process, jumps: jumps))
  }
}
