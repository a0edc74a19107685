/// The versions this program reports.
public enum ProductVersion {
  /// The release. `packaging/version` sets it, and reads it for the packages.
  public static let apus = "0.8.0"
  /// The commit from which the program was built, or "none".
  static let commit = String(commitStamp().drop { $0 != ":" }.dropFirst().prefix { $0 != " " })

  /// `packaging/stamp-commit` overwrites the 24 characters after the colon in the linked program.
  /// The optimiser must therefore not see that they are constant.
  @inline(never) @_optimize(none)
  private static func commitStamp() -> String { "apus-commit:none                    " }

  /// The compiler, as far as it can be told.
  public static let toolchain: String = {
    #if swift(>=6.3)
      "swift6.3"
    #elseif swift(>=6.2)
      "swift6.2"
    #else
      "swift6"
    #endif
  }()

  /// Go's names for the platform, which tools expect.
  static let platform: String = {
    #if arch(x86_64)
      let cpu = "amd64"
    #elseif arch(arm64)
      let cpu = "arm64"
    #else
      let cpu = "unknown"
    #endif
    #if os(Linux)
      return "linux/" + cpu
    #else
      return "darwin/" + cpu
    #endif
  }()

  /// One line that identifies the program in a crash report.
  public static var summary: String { "Apus \(apus), commit \(commit), \(platform)" }

  /// The answer to `--version`: etcd's four lines, then our own.
  public static func text(etcd: String) -> String {
    """
    etcd Version: \(etcd)
    Git SHA: \(commit)
    Go Version: none
    Go OS/Arch: \(platform)
    Apus Version: \(apus)

    """
  }
}
