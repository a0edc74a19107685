import ApusBase
import ApusCompatibility

/// A broken promise of the model, and the named exception that covers it, if there is one.
struct VersionFault: Hashable {
  enum Kind: String {
    case apusDiffers = "Apus members apply different rules at one index"
    case etcdDiffers = "Apus and etcd apply different rules at one index"
    case replayDiffers = "a member that catches up applies a write by other rules"
    case oldestIgnored = "a healthy cluster does not follow its oldest etcd"
    case keptOut = "a member that responds is kept out of Raft"
    case endless = "the announcements do not end"
    case etcdExits = "etcd exits at an announcement of Apus"
    case etcdEndsEtcd = "etcd exits at an announcement of etcd"
  }

  /// No step needs more.
  static let announcementsMax = 30

  let kind: Kind
  let exception: VersionException?
}

extension VersionCluster {
  /// Where two etcd members differ, Apus can agree with only one of them.
  static func agree(_ apus: [Behaviour], _ etcd: [Behaviour]) -> Bool {
    apus.allSatisfy { $0 == apus[0] && (etcd.isEmpty || etcd.contains($0)) }
  }

  mutating func record(_ kind: VersionFault.Kind) {
    let exception = VersionException.allCases.first { $0.covers(kind, in: self) }
    faults.append(VersionFault(kind: kind, exception: exception))
  }

  /// Those of silent members too, because they will apply the same entries.
  var etcdRules: [Behaviour] { members.compactMap { $0.program.etcd?.behaviour } }

  /// A client's write could be the next entry.
  mutating func compareRules() {
    let active = members.indices.filter(takesPart).map { members[$0] }
    let apus = active.filter { $0.program.etcd == nil }.map(\.rules)
    guard Self.agree(apus, []) else { return record(.apusDiffers) }
    let hasEtcd = active.contains { $0.program.etcd != nil }
    if hasEtcd, !Self.agree(apus, etcdRules) { record(.etcdDiffers) }
  }

  /// Lets time pass until nothing has been announced for longer than any timeout, and then makes a write.
  mutating func settle() {
    var quietTicks = 0
    while quietTicks < 17, !isOver {
      let before = announcements
      advance()
      compareRules()
      quietTicks = announcements == before ? quietTicks + 1 : 0
      if announcements > VersionFault.announcementsMax { record(.endless) }
    }
    if !isOver, !hasSilence, links.contains(false) { record(.keptOut) }
    guard !isOver, leader != nil else { return }
    append(.write(byApus: [], byEtcd: []))
    if !links.contains(false), let oldest = members.compactMap(\.program.etcd).min(),
      members.contains(where: { $0.program.etcd == nil && $0.rules != oldest.behaviour })
    {
      record(.oldestIgnored)
    }
    for member in members.indices where !links.contains(false) {
      (members[member].wasSwappedUnseen, members[member].replaysForeignEntries) = (false, false)
    }
    let done = members.map(\.applied).min() ?? 0
    log.removeFirst(done)
    for member in members.indices { members[member].applied -= done }
  }

  /// Whether the history has found a bug or lost a member, so that it need not be continued.
  var isOver: Bool {
    faults.contains { $0.exception == nil || $0.kind == .etcdExits || $0.kind == .etcdEndsEtcd }
  }
}
