public import ApusBase

/// Where the name of the bucket stands in a request.
public enum S3Addressing: String, CaseIterable, Sendable {
  /// `virtual` for Amazon's endpoints if the name of the bucket allows it; otherwise `path`.
  case auto
  /// `https://HOST/BUCKET/KEY`.
  case path
  /// `https://BUCKET.HOST/KEY`.
  case virtual
}

/// What a target needs besides its URL.
public struct TargetOptions: Sendable, Equatable {
  /// The file with the encryption keys; empty for no encryption.
  public var keyFile: String
  /// These three override the `AWS_*` variables and files, unless they are empty.
  public var s3Endpoint = ""
  public var s3Region = ""
  public var s3CAFile = ""
  public var s3Addressing = S3Addressing.auto
  /// The source of the `AWS_*` variables and of `HOME`.
  public var environment: [String: String]

  public init(keyFile: String = "", environment: [String: String] = ProcessEnvironment.variables) {
    self.keyFile = keyFile
    self.environment = environment
  }
}

/// Opens the target that a URL names. This checks the URL and reads the key file, but it does not
/// contact the target, so it succeeds while the target is away.
public func openBackupTarget(
  _ url: String, options: TargetOptions = TargetOptions()
) throws(TargetError) -> any BackupTarget {
  guard url.hasPrefix("file:///"), options.keyFile.isEmpty else {
    throw TargetError(.invalid, "the backup URL must begin with file:///, without a key file")
  }
  return FolderTarget(path: PercentCoding.decode(url.utf8.dropFirst("file://".count)))
}
