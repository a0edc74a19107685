import ApusCommandKit
import ApusSnapshotCommands

extension Invocation {
  /// Reads `--write-out` for a command that prints either JSON or one form of text for people.
  func wantsJSON(textFormats: [OutputFormat] = [.simple, .table]) throws(CommandFailure) -> Bool {
    let format = try outputFormat()
    guard format == .json || textFormats.contains(format) else {
      throw CommandFailure(
        CommandFailure.Code.badFeature, "\(format.rawValue) not supported as output format")
    }
    return format == .json
  }
}
