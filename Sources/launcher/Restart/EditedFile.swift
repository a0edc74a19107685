import ApusBase
import ApusConfiguration

/// The present cluster.conf, after a check that a restart can apply it to the running cluster.
struct EditedFile {
  let file: ClusterFile
  /// The file's entry for each member of the running cluster.
  let plans: [ManagedMember: MemberPlan]
  /// Members that the file lists but that have not been added to the cluster.
  let unadded: [MemberPlan]

  /// - Throws: ``ControlError`` with one line for each mistake.
  static func read(for supervisor: isolated Supervisor) throws(ControlError) -> EditedFile {
    let path = supervisor.cluster.path
    let outcome: ClusterFileOutcome
    do throws(ConfigurationError) {
      outcome = ClusterFileParser.parse(try ClusterFileText.read(path), path: path)
    } catch {
      throw refusal([error.description])
    }
    guard let file = outcome.file else {
      throw refusal(outcome.mistakes.map { $0.description(path: path) })
    }
    var plans: [ManagedMember: MemberPlan] = [:]
    for member in supervisor.members {
      plans[member] = file.members.first { $0.name == member.name }
    }
    let edited = EditedFile(
      file: file, plans: plans, unadded: file.members.filter { !plans.values.contains($0) })
    try edited.checkCluster(supervisor)
    try edited.checkWALsAreSeparate(supervisor)
    let problems = supervisor.members.flatMap { edited.problems(of: $0, supervisor) }
    guard problems.isEmpty else { throw refusal(problems) }
    return edited
  }

  /// How the file differs from the settings with which a member was last started.
  func changes(of member: ManagedMember) -> [SettingChange] {
    guard let plan = plans[member] else { return [] }
    return SettingChange.all(from: member.plan, to: plan)
  }

  private static func refusal(_ lines: [String]) -> ControlError {
    ControlError(
      (["no member was restarted; correct the file first:"] + lines.map(\.printable))
        .joined(separator: "\n"))
  }

  /// The members' data is bound to these settings, so a restart cannot change them.
  private func checkCluster(_ supervisor: isolated Supervisor) throws(ControlError) {
    let running = supervisor.cluster
    let members = supervisor.members.map { $0.plan } + unadded
    var problems = ClusterIdentity(
      token: running.token,
      members: members.map { .init(name: $0.name, peerURL: $0.peerURL.description) }
    ).differences(from: file)
    if file.dataDirectory != running.dataDirectory {
      problems.append(
        ClusterFileProblem(
          file.dataDirectoryLine,
          "data-dir was \(running.dataDirectory), now it is \(file.dataDirectory)"))
    } else if file.certificateDirectory != running.certificateDirectory {
      problems.append(ClusterFileProblem(0, "`tls` has changed"))
    }
    if file.isRelayed != (supervisor.network != nil) {
      problems.append(ClusterFileProblem(0, "`network` has changed; stop and start the launcher"))
    }
    if problems.isEmpty { return }
    throw Self.refusal(
      problems.map { $0.description(path: file.path) } + [
        "A restart cannot make these changes. To change the members, use launcher add and remove."
      ])
  }

  /// A member's present directory counts too, because it stays in use until that member restarts.
  private func checkWALsAreSeparate(_ supervisor: isolated Supervisor) throws(ControlError) {
    func directory(_ plan: MemberPlan) -> String {
      Files.realPath(Path.withoutTrailingSlashes(file.acknowledgedPath(of: plan)))
    }
    let all = file.members + supervisor.members.map { $0.plan }
    for plan in file.members {
      guard let flag = plan.flags.first(where: { $0.name == "wal-dir" }) else { continue }
      let names = Set(all.filter { directory($0) == directory(plan) }.map(\.name)).sorted()
      guard names.count > 1 else { continue }
      throw Self.refusal([
        "\(file.path):\(flag.line): members \(names.joined(separator: ", ")) would share the "
          + "wal-dir \(flag.value); give each member its own"
      ])
    }
  }

  private func problems(of member: ManagedMember, _ supervisor: isolated Supervisor) -> [String] {
    guard let plan = plans[member], !changes(of: member).isEmpty else { return [] }
    let before = member.plan
    let place = "\(file.path):\(plan.line): member \(plan.name)"
    var problems = changes(of: member).compactMap { change in
      change.refusal.map { "\(place) cannot be restarted with \(change.name), because \($0)" }
    }
    if let refusal = try? supervisor.invocation(file.arguments(for: plan)).refusal {
      problems.append("\(place) would not start: \(refusal)")
    }
    if plan.clientURL.port != before.clientURL.port,
      let problem = Preflight.checkClientPort(file, of: plan)
    {
      problems.append(problem)
    }
    // A copy in the new place is not enough, because it may lack the latest entries.
    let (oldWAL, newWAL) = (file.acknowledgedPath(of: before), file.acknowledgedPath(of: plan))
    if Files.realPath(oldWAL) != Files.realPath(newWAL), (try? supervisor.hasWAL(before)) != false {
      problems.append(
        "\(place) has its WAL in \(oldWAL); to change wal-dir, stop the member and move that "
          + "directory to \(newWAL)")
    }
    return problems
  }
}
