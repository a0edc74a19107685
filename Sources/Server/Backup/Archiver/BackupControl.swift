// The messages of the service `apuspb.Backup`, which docs/formats/backup.md defines.

public import ApusBase

/// What an operator asks of a member's archiver. Repeating a request is harmless.
public struct BackupRequest: Equatable, Sendable {
  public enum Action: UInt64, Sendable {
    case report
    /// Read back all files that a restore of `index` needs.
    case check
    /// Take a snapshot, unless one contains `index`.
    case snapshot
    /// Replace the target's settings with the member's.
    case reconfigure
    /// Stop reporting the losses that the member knows of.
    case acceptLoss
  }

  let action: Action
  let index: LogIndex

  public init(_ action: Action, index: LogIndex = 0) {
    self.action = action
    self.index = index
  }

  /// Returns nil for a malformed message or an unknown action.
  public init?(decoding message: UnsafeRawBufferPointer) {
    guard let number = try? ProtobufReader.int64(1, in: message),
      let action = Action(rawValue: UInt64(bitPattern: number)),
      let index = try? ProtobufReader.int64(2, in: message)
    else { return nil }
    self.init(action, index: LogIndex(bitPattern: index))
  }

  public var encoded: Bytes {
    var writer = ProtobufWriter()
    writer.field(1, action.rawValue)
    writer.field(2, index)
    return writer.bytes
  }
}

/// What a member knows of its backup. An empty text stands for none.
public struct BackupReport: Equatable, Sendable {
  public var cluster: ClusterID = 0
  public var member: MemberID = 0
  /// The full name of the history that the member has proved to be its cluster's.
  public var history = ""
  /// The entry up to which it has proved that.
  public var provedIndex: LogIndex = 0
  /// The member's key ID and retention; empty without `--backup-to`.
  public var settings = ""
  public var isWriter = false
  /// See ``Archiver/Status/isWaiting``.
  public var isWaiting = false
  public var snapshotIndex: LogIndex = 0
  public var checkedIndex: LogIndex = 0
  public var conflict = ""
  public var damage = ""
  public var failureCount: UInt64 = 0
  public var lastFailure = ""
  public var loss = ""
  public var failedUpkeep = ""

  public init(cluster: ClusterID, member: MemberID) {
    (self.cluster, self.member) = (cluster, member)
  }

  public init(decoding message: UnsafeRawBufferPointer) throws {
    var reader = ProtobufReader(message)
    while let field = try reader.next() {
      func text() throws -> String { String(decoding: try field.buffer(), as: UTF8.self) }
      switch field.number {
      case 1: cluster = try field.uint64()
      case 2: member = try field.uint64()
      case 3: history = try text()
      case 4: settings = try text()
      case 5: isWriter = try field.bool()
      case 6: snapshotIndex = try field.uint64()
      case 7: checkedIndex = try field.uint64()
      case 8: conflict = try text()
      case 9: damage = try text()
      case 10: failureCount = try field.uint64()
      case 11: lastFailure = try text()
      case 12: provedIndex = try field.uint64()
      case 13: loss = try text()
      case 14: failedUpkeep = try text()
      case 15: isWaiting = try field.bool()
      default: break
      }
    }
  }

  public mutating func update(_ status: Archiver.Status) {
    history = status.history?.fullName ?? ""
    provedIndex = status.provedIndex
    isWriter = status.isWriter
    isWaiting = status.isWaiting
    snapshotIndex = status.snapshot?.index ?? 0
    checkedIndex = status.checkedIndex
    conflict = status.conflict ?? ""
    damage = status.damage ?? ""
    loss = status.losses.lossTexts.joined(separator: "; ")
    failedUpkeep = status.failedUpkeep.map(\.rawValue).joined(separator: " and ")
  }

  public var encoded: Bytes {
    var writer = ProtobufWriter()
    writer.field(1, cluster)
    writer.field(2, member)
    writer.field(3, history.utf8)
    writer.field(4, settings.utf8)
    writer.field(5, isWriter)
    writer.field(6, snapshotIndex)
    writer.field(7, checkedIndex)
    writer.field(8, conflict.utf8)
    writer.field(9, damage.utf8)
    writer.field(10, failureCount)
    writer.field(11, lastFailure.utf8)
    writer.field(12, provedIndex)
    writer.field(13, loss.utf8)
    writer.field(14, failedUpkeep.utf8)
    writer.field(15, isWaiting)
    return writer.bytes
  }
}
