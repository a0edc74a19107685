public import ApusBackup
import ApusBase
public import ApusCommandKit
public import ApusStorage
import Glibc
import StoreActor

/// The backup that a command reads. Keep it for as long as a store that it has restored is in use.
public final class BackupSource {
  /// The flags that open a backup. Each defaults to the members' variable of the same meaning.
  public static let flags = [
    FlagSpec(
      "history", .string, "", "history to use if the backup has several: its name, or newest"),
    FlagSpec(
      "as-of", .string, "", "read a versioned bucket as it was at this time, before a deletion"),
    FlagSpec("key-file", .string, "", "file with the keys of an encrypted backup"),
    FlagSpec("s3-endpoint", .string, "", "URL of the S3 server, if it is not Amazon's"),
    FlagSpec("s3-region", .string, "", "region of the S3 bucket"),
    FlagSpec("s3-ca-file", .string, "", "CA certificates with which to verify the S3 server"),
    FlagSpec("s3-addressing", .string, "", "where requests name the bucket: auto, path or virtual"),
  ]

  /// The flags of commands that also replay the backup.
  public static let replayFlags =
    flags + [
      FlagSpec("work-dir", .string, "", "directory for the replay's temporary copy of the store")
    ]

  public let archive: Archive
  public let progress: ReplayProgress
  private let call: Invocation
  private var scratch: ScratchDirectory?

  public init(url: String, _ call: Invocation) throws(CommandFailure) {
    let options = try Self.options(call)
    let progress = ReplayProgress(console: call.console)
    archive = try CommandFailure.translating {
      Archive(try openBackupTarget(url, options: options), observer: progress)
    }
    self.progress = progress
    self.call = call
  }

  /// The histories that `--history` selects.
  public func histories() throws(CommandFailure) -> [HistoryFiles] {
    try listing { archive in
      let histories = try archive.histories(named: call.flags.string("history"))
      try archive.reportLosses(around: histories)
      return histories
    }
  }

  /// The history that `--history` selects, or else the only one that `fits`.
  public func history(where fits: (HistoryFiles) -> Bool) throws(CommandFailure) -> HistoryFiles {
    try listing { try $0.history(named: call.flags.string("history"), where: fits) }
  }

  /// The history from which to restore `point`.
  public func history(for point: RestorePoint) throws(CommandFailure) -> HistoryFiles {
    try listing { archive in
      let history = try archive.history(named: call.flags.string("history"), for: point) {
        $0.spans(point)
      }
      try archive.reportLosses(around: [history])
      return history
    }
  }

  /// Lists files with a progress bar.
  public func listing<Result>(_ body: (Archive) throws -> Result) throws(CommandFailure) -> Result {
    defer { progress.clear() }
    return try CommandFailure.translating { try body(archive) }
  }

  /// Runs a replay with progress bars.
  ///
  /// - Parameter directory: where the store is kept without `--work-dir`. The default is the
  ///   temporary directory.
  public func replay<Result>(
    _ history: HistoryFiles, in directory: String? = nil, _ body: (HistoryReader) throws -> Result
  ) throws(CommandFailure) -> Result {
    let choices = [call.flags.string("work-dir"), directory]
    let parent = choices.compactMap(\.self).first { !$0.isEmpty } ?? call.temporaryDirectory
    let scratch = if let scratch { scratch } else { try ScratchDirectory(in: parent) }
    self.scratch = scratch
    let reader = HistoryReader(
      history, in: archive.target, directory: scratch.path, observer: progress,
      failed: call.console.exit(with:))
    defer { progress.clear() }
    return try CommandFailure.translating {
      do { return try body(reader) } catch BackendError.diskFull {
        throw CommandFailure(
          CommandFailure.Code.error,
          "\(parent) has no space for the replay, which needs twice the size of the store. Free "
            + "space there, or give another --work-dir")
      }
    }
  }

  private static func options(_ call: Invocation) throws(CommandFailure) -> TargetOptions {
    func value(_ flag: String, _ variable: String) -> String {
      call.flags.isSet(flag)
        ? call.flags.string(flag) : call.environment["ETCD_BACKUP_" + variable] ?? ""
    }
    var options = TargetOptions(
      keyFile: value("key-file", "KEY_FILE"), environment: call.environment)
    options.isPatient = true
    options.rangesAhead = 8
    options.asOf = try call.time("as-of")
    options.s3Endpoint = value("s3-endpoint", "S3_ENDPOINT")
    options.s3Region = value("s3-region", "S3_REGION")
    options.s3CAFile = value("s3-ca-file", "S3_CA_FILE")
    let style = value("s3-addressing", "S3_ADDRESSING")
    guard let addressing = style.isEmpty ? .auto : S3Addressing(rawValue: style.lowercased()) else {
      throw .badArguments(
        "--s3-addressing must be auto, path or virtual, not \(GoText.quote(style))")
    }
    options.s3Addressing = addressing
    return options
  }
}

extension Console {
  /// Ends the program after a read of the store has failed in the middle of an operation.
  public func exit(with error: BackendError) -> Never {
    printFailure("\(error)")
    Glibc.exit(CommandFailure.Code.error)
  }
}
