import ApusCompatibility

/// What a member of the model runs.
enum MemberProgram: Hashable, CustomStringConvertible {
  case etcd(Release)
  case apus(WayBackTarget)

  /// The etcd releases differ from each other in their rules. 3.6.8 needs the mark of presence.
  static let all: [MemberProgram] =
    [.apus(.off), .apus(.auto), .apus(.version(Release(3, 6)))]
    + [Release(3, 4, 23), Release(3, 5, 1), Release(3, 5, 30), Release(3, 6, 8), .ownRules].map(
      etcd)

  var etcd: Release? { if case .etcd(let release) = self { release } else { nil } }
  var isOlderEtcd: Bool { etcd ?? .ownRules < .ownVersion }

  func report(in state: VersionState) -> ReportedVersion {
    switch self {
    case .etcd(let release): .release(release)
    case .apus(let target): target.reportedVersion(in: state)
    }
  }

  var description: String {
    switch self {
    case .etcd(let release): "etcd \(release)"
    case .apus(.off): "Apus"
    case .apus(.auto): "Apus --compatible-with=auto"
    case .apus(.version(let version)): "Apus --compatible-with=\(version.minorText)"
    }
  }
}

/// What an operator or a fault does to the members.
enum VersionStep: Equatable, CustomStringConvertible {
  /// The last founder is `silent` if it has yet to start.
  case found([MemberProgram], silent: VersionCluster.Condition?)
  /// Starts the program on the member's data directory.
  case swap(Int, to: MemberProgram)
  /// Does so while all members are stopped.
  case swapAll(Int, to: MemberProgram)
  /// Starts the program on an export of that directory.
  case export(Int, to: MemberProgram)
  /// Stops and exports all members. The others go on with their programs.
  case exportAll(Int, to: MemberProgram)
  /// Restores all members from a snapshot that this member has made.
  case restore(Int, to: MemberProgram)
  case stop(Int)
  case hang(Int)
  /// Breaks the link between the other two members.
  case cut(opposite: Int)
  /// Mends the link, and wakes the members that hang.
  case heal
  case lead(Int)
  case downgrade
  case cancelDowngrade

  var description: String {
    func name(_ member: Int) -> String { "m\(member + 1)" }
    switch self {
    case .found(let programs, nil): return "found \(programs)"
    case .found(let programs, let silent?): return "found \(programs.dropLast()) and a \(silent) m3"
    case .swap(let member, let program): return "start \(name(member)) as \(program)"
    case .swapAll(let member, let program): return "restart all, \(name(member)) as \(program)"
    case .export(let member, let program): return "export \(name(member)) for \(program)"
    case .exportAll(let member, let program): return "export all, \(name(member)) for \(program)"
    case .restore(let member, let program): return "restore all, \(name(member)) as \(program)"
    case .stop(let member): return "stop \(name(member))"
    case .hang(let member): return "hang \(name(member))"
    case .cut(let member): return "cut the link opposite \(name(member))"
    case .heal: return "heal"
    case .lead(let member): return "elect \(name(member))"
    case .downgrade: return "enable a downgrade"
    case .cancelDowngrade: return "cancel the downgrade"
    }
  }

  /// Whether it brings a program into Raft that was not there, so that members have to ask for its release.
  var bringsMember: Bool {
    switch self {
    case .found, .swap, .swapAll, .export, .exportAll, .restore, .heal: true
    case .stop, .hang, .cut, .lead, .downgrade, .cancelDowngrade: false
    }
  }

  static let foundings: [VersionStep] = MemberProgram.all.flatMap { first in
    MemberProgram.all.flatMap { second in
      MemberProgram.all.map { found([first, second, $0], silent: nil) }
        + [.stopped, .hung].map { found([first, second, .apus(.off)], silent: $0) }
    }
  }

  static let silences: [VersionStep] =
    [.heal] + (0..<3).flatMap { [.stop($0), .hang($0), .cut(opposite: $0)] }

  static let operations: [VersionStep] =
    [.downgrade, .cancelDowngrade] + (0..<3).map(lead)
    + [Self.swap, swapAll, export, exportAll, restore].flatMap { step in
      (0..<3).flatMap { member in MemberProgram.all.map { step(member, $0) } }
    }
}

extension VersionCluster {
  /// Takes the step. Returns false if it is impossible, or if a program refuses it.
  mutating func take(_ step: VersionStep) -> Bool {
    (faults, announcements, steppedAt, lastStep) = ([], 0, now, step)
    switch step {
    case .swap(let member, let program), .export(let member, let program),
      .exportAll(let member, let program):
      let isNew = program != members[member].program || !members[member].hasStarted
      let hasSilentPeer = members.indices.contains { $0 != member && !reaches(member, $0) }
      let isBehind = members[member].applied < log.count
      if isNew, hasSilentPeer || cut != nil { members[member].wasSwappedUnseen = true }
      if isNew, isBehind { members[member].replaysForeignEntries = true }
    default: break
    }
    return perform(step)
  }

  private mutating func perform(_ step: VersionStep) -> Bool {
    switch step {
    case .found(let programs, let silent):
      members = programs.map { Member(program: $0) }
      members[2].condition = silent ?? .stopped
      return (0..<(silent == nil ? 3 : 2)).allSatisfy { start($0, programs[$0]) }
    case .swap(let member, let program):
      return members[member].isOpen(to: program) && startAlone(member, program)
    case .swapAll(let member, let program):
      return !links.contains(false) && members[member].isOpen(to: program)
        && members[member].state.version != nil && startAll(member, program)
    case .export(let member, let program): return export(member) && startAlone(member, program)
    case .exportAll(let member, let program):
      // The manual has the operator stop a healthy cluster, whose members all have the same entries.
      return log.isEmpty && members.indices.allSatisfy { export($0) } && startAll(member, program)
    case .restore(let member, let program):
      guard members[member].condition == .running else { return false }
      // Apus leaves out all versions. etcd's restore removes only the cluster version.
      let rule = members[member].program.etcd == nil ? nil : members[member].state.rule
      members = members.map {
        Member(program: $0.program, state: VersionState(rule: rule), wasSwappedUnseen: cut != nil)
      }
      log = []
      return startAll(member, program)
    case .stop(let member), .hang(let member):
      guard members.allSatisfy({ $0.condition == .running }) else { return false }
      if case .stop = step { stop(member) } else { members[member].condition = .hung }
    case .cut(let member):
      guard cut == nil else { return false }
      cut = member
    case .heal:
      cut = nil
      for member in members.indices where members[member].condition == .hung {
        members[member].condition = members[member].hasStarted ? .running : .stopped
      }
    case .lead(let member):
      guard leader != member, takesPart(member) else { return false }
      leader = member
    case .downgrade, .cancelDowngrade:
      guard let state = leader.map({ members[$0].state }), let version = state.decidedVersion,
        version > .oldestWayBack, state.isDowngrading == (step == .cancelDowngrade)
      else { return false }
      let target = Release(version.major, version.minor - 1).description
      append(.downgrade(DowngradeInfo(isEnabled: step == .downgrade, targetVersion: target)))
    }
    return true
  }

  /// As `apusutl export` without `--keep-cluster-version`.
  private mutating func export(_ member: Int) -> Bool {
    guard members[member].hasStarted, members[member].program.etcd == nil else { return false }
    if members[member].state.excludesOlderReleases { members[member].state = VersionState() }
    return true
  }

  private mutating func startAlone(_ member: Int, _ program: MemberProgram) -> Bool {
    let isLone =
      members[member].state.version == nil && members.contains(where: \.state.excludesOlderReleases)
    members[member].isLoneExport = program.isOlderEtcd && (isLone || members[member].isLoneExport)
    return start(member, program)
  }

  private mutating func startAll(_ changed: Int, _ program: MemberProgram) -> Bool {
    for member in members.indices { stop(member) }
    return members.indices.allSatisfy { start($0, $0 == changed ? program : members[$0].program) }
  }
}

extension VersionCluster.Member {
  /// etcd starts on the directory of Apus only if the way back to its release is open.
  fileprivate func isOpen(to next: MemberProgram) -> Bool {
    guard hasStarted, case .apus(let target) = program, let etcd = next.etcd else { return true }
    return target.release(in: state).map { $0 <= etcd } ?? false
  }
}
