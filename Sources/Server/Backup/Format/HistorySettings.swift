import ApusBase

/// The settings on which all writers of a history must agree.
public struct HistorySettings: Equatable, Sendable, CustomStringConvertible {
  /// The key ID of files that are not encrypted.
  public static let noKey = "none"

  public let keyID: String
  /// In whole milliseconds. Zero keeps all files.
  public let retention: Duration

  init(keyID: String, retention: Duration?) {
    self.keyID = keyID
    self.retention = .milliseconds(retention?.wholeMilliseconds ?? 0)
  }

  var encryption: String { keyID == Self.noKey ? "no encryption" : "key ID \(keyID)" }

  public var description: String {
    "\(encryption), retention \(retention == .zero ? "unlimited" : GoDuration.format(retention))"
  }
}

/// The file in which a history records its settings. The name holds all of them, so that a member
/// without the key learns them too. A change adds a file with the next number.
public struct SettingsFile: Equatable, Sendable {
  public let history: HistoryID
  let number: UInt32
  public let settings: HistorySettings

  var path: String {
    "\(history.fullName)/settings-\(NumberText.padded(number, 4))-\(settings.keyID)-"
      + "\(settings.retention.wholeMilliseconds).info"
  }

  public func write(to target: any BackupTarget) throws(TargetError) {
    let text = "Apus backup format \(ArchiveHeader.format), \(history.fullName), \(settings)\n"
    try target.store(Bytes(text.utf8), as: path)
  }
}

extension SettingsFile {
  /// Returns nil for a foreign file.
  init?(history: HistoryID, path: String) {
    let fields = Path.name(of: path).prefix { $0 != "." }.split(separator: "-")
    guard fields.count == 4, let number = UInt32(fields[1]), number < .max,
      fields[2].isAlphanumeric(or: ""), let retention = Int64(fields[3]),
      retention <= Int64.max / 1_000_000
    else { return nil }
    self.init(
      history: history, number: number,
      settings: HistorySettings(keyID: String(fields[2]), retention: .milliseconds(retention)))
    guard self.path == path else { return nil }
  }
}
