import ApusClientAPI
public import ApusConfiguration
public import ApusObservability

/// `apus check`: finds the mistakes in a member's settings, and in the files that they name, while
/// another member may still run with the same ports and data. It writes no file and opens no socket.
public enum SettingsCheck {
  /// Reports as a start would, but on standard error, and returns the exit code.
  public static func run(_ configuration: MemberConfiguration, _ records: [LogRecord]) -> Int32 {
    let log = EtcdLogger(sink: .standardError())
    log.write(records.filter { $0.level >= .warn })
    do {
      _ = try ServerAuth.Provider(AuthTokenOptions(configuration.authToken))
      _ = try AuthPlan(path: configuration.authFile, bcryptCost: configuration.bcryptCost)
      try MemberSecurity.readFiles(of: configuration)
      _ = try configuration.backup.map { try MemberBackup($0, log: log) }
    } catch {
      log.fatal(
        "the member cannot start", ("error", "\(error)"),
        ("reason", (error as? AuthTokenOptions.Failure)?.reason))
      return 1
    }
    print("The settings are valid.")
    return 0
  }
}
