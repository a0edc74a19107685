public import ApusBase
public import EtcdAPI
import SwiftProtobuf

/// The alarms in force, fed by the log and equal on every member.
public struct AlarmSet: Sendable {
  public struct Alarm: Hashable, Comparable, Sendable {
    public let member: MemberID
    public let kind: Etcdserverpb_AlarmType

    public init(member: MemberID, kind: Etcdserverpb_AlarmType) {
      self.member = member
      self.kind = kind
    }

    public static func < (left: Alarm, right: Alarm) -> Bool {
      left.member != right.member
        ? left.member < right.member : left.kind.rawValue < right.kind.rawValue
    }

    /// The key under which the alarm is stored: an encoded AlarmMember. Kinds that nobody knows may be
    /// below zero: an enum is a number of 32 bits with a sign.
    public var encoded: Bytes {
      var writer = ProtobufWriter()
      writer.field(1, member)
      writer.field(2, signed: Int64(kind.rawValue))
      return writer.bytes
    }

    public init(decoding bytes: Bytes) throws {
      let message = try Etcdserverpb_AlarmMember(serializedBytes: bytes)
      self.init(member: message.memberID, kind: message.alarm)
    }
  }

  /// Ascending.
  public private(set) var alarms: [Alarm] = []
  /// The one kind that etcd before 3.6 enforces. The kind that was raised last replaces the other,
  /// and when either kind ends, none is enforced. After a start, it is the graver one.
  public private(set) var onlyKind = Etcdserverpb_AlarmType.none
  /// Whether an etcd that has restarted may enforce another kind than one that has not.
  private(set) var isAmbiguous = false

  public init() {}

  public init(_ alarms: [Alarm]) {
    self.alarms = alarms.sorted()
    enforceGravest()
  }

  mutating func enforceGravest() { onlyKind = gravest }

  private var gravest: Etcdserverpb_AlarmType { Self.stopping.first { contains($0) } ?? .none }

  private mutating func enforceOnly(_ kind: Etcdserverpb_AlarmType) {
    onlyKind = kind
    isAmbiguous = kind != gravest
  }

  /// Kinds that keep clients from writing, the graver one first.
  private static let stopping: [Etcdserverpb_AlarmType] = [.corrupt, .nospace]

  public func list(_ kind: Etcdserverpb_AlarmType) -> [Alarm] {
    kind == .none ? alarms : alarms.filter { $0.kind == kind }
  }

  public func contains(_ kind: Etcdserverpb_AlarmType) -> Bool {
    alarms.contains { $0.kind == kind }
  }

  /// - Returns: false if the alarm was raised already.
  public mutating func raise(_ alarm: Alarm) -> Bool {
    guard !alarms.contains(alarm) else { return false }
    let isFirst = !contains(alarm.kind)
    alarms.append(alarm)
    alarms.sort()
    if isFirst, Self.stopping.contains(alarm.kind) { enforceOnly(alarm.kind) }
    return true
  }

  /// - Returns: false if there was no such alarm.
  public mutating func clear(_ alarm: Alarm) -> Bool {
    guard let position = alarms.firstIndex(of: alarm) else { return false }
    alarms.remove(at: position)
    if Self.stopping.contains(alarm.kind), !contains(alarm.kind) { enforceOnly(.none) }
    return true
  }
}

extension [AlarmSet.Alarm] {
  /// One is in force that keeps clients from writing.
  public var stopWrites: Bool { contains { $0.kind == .nospace || $0.kind == .corrupt } }

  /// Whether `member` has told that its space is used up.
  public func hasNoSpace(of member: MemberID) -> Bool {
    contains { $0.member == member && $0.kind == .nospace }
  }
}
