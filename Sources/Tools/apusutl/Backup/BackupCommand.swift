import ApusCommandKit

enum BackupCommand {
  static let spec = CommandSpec(
    "backup", "", "Reads the continuous backup that members write with --backup-to",
    subcommands: [
      BackupListCommand.spec, BackupLogCommand.spec, BackupRestoreCommand.spec,
      BackupVerifyCommand.spec,
    ])
}

extension Invocation {
  /// The one argument of a backup command.
  func backupURL() throws(CommandFailure) -> String {
    guard positionals.count == 1 else {
      throw .badArguments(
        "backup \(path[path.count - 1].name) requires exactly one argument: file:///DIR or "
          + "s3://BUCKET/PREFIX")
    }
    return positionals[0]
  }
}
