public import ApusBackup
public import ApusCommandKit

extension RestorePoint {
  public static let flags = [
    FlagSpec("to-revision", .int64, "0", "revision to go back to"),
    FlagSpec("to-time", .string, "", "time to go back to: \(TimeText.forms)"),
  ]

  /// Returns nil if neither flag is given.
  public init?(_ call: Invocation) throws(CommandFailure) {
    guard call.flags.isSet("to-revision") else {
      guard let time = try call.time("to-time") else { return nil }
      self = .time(time)
      return
    }
    guard !call.flags.isSet("to-time") else {
      throw .badArguments("give either --to-revision or --to-time, not both")
    }
    let revision = call.flags.int64("to-revision")
    guard revision > 0 else { throw .badArguments("--to-revision must be at least 1") }
    self = .revision(revision)
  }
}

extension Invocation {
  /// The moment in the past that a flag names; nil if it is not given.
  public func time(_ flag: String) throws(CommandFailure) -> ArchiveTime? {
    guard flags.isSet(flag) else { return nil }
    do { return try TimeText.parse(flags.string(flag)) } catch {
      throw .badArguments("--\(flag): \(error)")
    }
  }
}
