import ApusBase
import ApusClientAPI
import ApusDiagnosis
import ApusObservability
import RaftActor
import StoreActor

/// Writes each of a member's events both to its list and to the server log.
struct EventLog {
  private static let nameLengthMax = 64
  private static let repeatedMax = 32

  var role = ClusterEvent.Role.leaderless
  /// The present members, and then the one that was removed last.
  private(set) var members: [MemberRecord]

  private let list: EventList
  private let log: EtcdLogger
  /// Starting at the time keeps the numbers rising across restarts.
  private var number = WallClock.now.wholeMicroseconds
  /// A member that is cut off campaigns all night, which would push the cause out of the list. So
  /// these are not written again until the leader changes.
  private var repeated: [String] = []

  init(_ list: EventList, log: EtcdLogger, members: [MemberRecord]) {
    (self.list, self.log, self.members) = (list, log.named("events"), members)
  }

  mutating func write(_ kind: ClusterEvent.Kind, _ text: String, pause: Duration? = nil) {
    if kind == .leader { repeated = [] }
    if kind == .campaign || kind == .vote {
      guard !repeated.contains(text) else { return }
      repeated = repeated.suffix(Self.repeatedMax) + [text]
    }
    number += 1
    list.append(
      ClusterEvent(
        number: number, time: WallClock.now.wholeMicroseconds, kind: kind, text: text, role: role,
        pause: pause?.wholeMicroseconds))
    log.info(text, ("event", kind.rawValue))
  }

  mutating func learn(_ present: [MemberRecord]) {
    let former = members.filter { old in !present.contains { $0.id == old.id } }
    members = present + former.prefix(1)
  }

  /// The ID stands in until the member has published its name.
  func name(_ id: MemberID) -> String { members.first { $0.id == id }.map(Self.name) ?? id.hex }

  static func name(of member: MemberRecord) -> String {
    let name = String(member.name.unicodeScalars.prefix(nameLengthMax))
    guard !name.isEmpty else { return member.id.hex }
    return name.unicodeScalars.contains(where: TerminalSafety.isControl) ? GoText.quote(name) : name
  }
}
