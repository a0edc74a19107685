import ApusActors
import ApusBase
import ApusConfiguration
import EtcdClient
import Glibc
import SwiftProtobuf

/// One request to add a member to the running cluster, to take one out, or to give one a new life.
struct MembershipChange {
  let request: ControlRequest
  let session: ControlSession

  private static let joinTime: Duration = .seconds(60)
  private static let leaveTime: Duration = .seconds(10)

  // MARK: Add

  /// Makes a member part of the cluster: announces it as a learner, starts it, and promotes it once it
  /// has caught up, so that a member that cannot start costs the cluster nothing.
  func add(to supervisor: isolated Supervisor) async throws(ControlError) {
    guard let name = request.members.first, request.members.count == 1 else {
      throw ControlError("specify exactly one member to add")
    }
    guard supervisor.member(named: name) == nil else {
      throw ControlError(
        "\(name) is already a member; to restart it with an empty data directory, run: launcher "
          + "replace \(name)")
    }
    let (file, text) = try self.file(with: name, of: supervisor.cluster)
    guard let plan = file.members.first(where: { $0.name == name }) else {
      throw ControlError("\(supervisor.cluster.path) does not list \(name)")
    }
    let problems = Preflight.checkPorts(file, of: plan)
    if let problem = problems.first { throw ControlError(problem) }
    let entry: Entry = request.isLearner ? .learner : .learnerToBePromoted
    try await join(plan, as: entry, in: file, supervisor) { () throws(ControlError) in
      if let text {
        do throws(SystemCallError) {
          try WholeFile.replace(supervisor.cluster.path, with: text, mode: nil)
        } catch {
          throw ControlError("\(error)")
        }
      }
    }
  }

  /// The file with the new member: as the user has written it, or with what the request says added.
  private func file(
    with name: String, of cluster: ClusterFile
  ) throws(ControlError) -> (ClusterFile, text: String?) {
    do throws(ConfigurationError) {
      let text = try ClusterFileText.read(cluster.path)
      let present = try parse(text, cluster.path)
      if present.members.contains(where: { $0.name == name }) { return (present, nil) }
      let free = FreeAddresses(beside: present)
      let edited = try ClusterFileEditor.adding(
        name, clientURL: request.clientURL ?? free.client.description,
        peerURL: request.peerURL ?? free.peer.description, to: text)
      return (try parse(edited, cluster.path), edited)
    } catch {
      throw ControlError(error.description)
    }
  }

  private func parse(_ text: String, _ path: String) throws(ConfigurationError) -> ClusterFile {
    let outcome = ClusterFileParser.parse(text, path: path)
    guard let file = outcome.file else {
      throw ConfigurationError(
        outcome.mistakes.first?.description(path: path) ?? "\(path) is invalid")
    }
    return file
  }

  /// How a member joins the cluster, and what it is to become.
  private enum Entry {
    case learner
    case learnerToBePromoted
    case voter
  }

  /// Announces, starts and promotes a member.
  private func join(
    _ plan: MemberPlan, as entry: Entry, in file: ClusterFile, _ supervisor: isolated Supervisor,
    announced: () throws(ControlError) -> Void
  ) async throws(ControlError) {
    let claims = [plan.clientURL, plan.peerURL].compactMap { PortClaim($0.port) }
    try supervisor.maintainCertificates(of: file)
    let client = try clusterClient(supervisor)
    defer { client.close() }
    try await client.logIn()
    let (id, listed) = try await client.add(plan, isLearner: entry != .voter)
    try announced()
    say("was added to the cluster with ID \(id.hex)", plan.name, supervisor)
    let member: ManagedMember
    do throws(SystemCallError) {
      member = try supervisor.admit(
        plan, of: file, isNew: true, joining: initialCluster(listed, plan))
    } catch {
      throw ControlError("\(error)")
    }
    supervisor.cluster = file
    try? supervisor.rememberMembers()
    member.isLearner = entry != .voter
    member.claims = claims
    supervisor.spawn(member)
    let run = member.starts
    let serves = await supervisor.wait(atMost: Self.joinTime) {
      member.phase != .starting || member.starts != run || supervisor.endIsRequested
    }
    guard serves, member.phase == .running else {
      throw ControlError(
        "\(plan.name) did not become ready; see: launcher logs \(plan.name). "
          + (entry == .voter
            ? "" : "It stays a learner, which does not count for quorum, until it has caught up. ")
          + "To remove it, run: launcher remove \(plan.name)")
    }
    switch entry {
    case .learner: say("serves clients as a learner", plan.name, supervisor)
    case .voter: say("serves clients as a voter", plan.name, supervisor)
    case .learnerToBePromoted:
      try await client.promote(id)
      member.isLearner = false
      say("has caught up and serves clients as a voter", plan.name, supervisor)
    }
  }

  /// Members that have not started yet have no name but in the file.
  private func initialCluster(_ listed: [EtcdClient.Member], _ plan: MemberPlan) -> String {
    listed.flatMap { member in
      let name = member.peerURLs.contains(plan.peerURL.description) ? plan.name : member.name
      return member.peerURLs.map { "\(name)=\($0)" }
    }.joined(separator: ",")
  }

  // MARK: Remove

  /// Takes a member out of the cluster, ends it, and puts its data aside.
  func remove(_ member: ManagedMember, from supervisor: isolated Supervisor)
    async throws(ControlError)
  {
    let client = try clusterClient(without: member, supervisor)
    defer { client.close() }
    try await client.logIn()
    let roll = MemberRoll(of: member.plan, among: try await client.members())
    try roll.checkRemoval(of: member.name)
    try await leave(member, client, roll.member, supervisor)
    supervisor.dismiss(member)
    try? supervisor.rememberMembers()
    let name = member.name
    let edited: String
    do throws(ConfigurationError) {
      edited = try ClusterFileEditor.removing(
        name, from: try ClusterFileText.read(supervisor.cluster.path))
      supervisor.cluster = try parse(edited, supervisor.cluster.path)
    } catch {
      return say("was removed from the cluster; \(error.description)", name, supervisor)
    }
    do throws(SystemCallError) {
      try WholeFile.replace(supervisor.cluster.path, with: edited, mode: nil)
    } catch {
      throw ControlError("\(error)")
    }
    say("was removed from the cluster and from \(supervisor.cluster.path)", name, supervisor)
  }

  /// Gives a member that has lost its data, or shall lose it, a new life under its name and addresses.
  func replace(_ member: ManagedMember, in supervisor: isolated Supervisor)
    async throws(ControlError)
  {
    let plan = member.plan
    let client = try clusterClient(without: member, supervisor)
    defer { client.close() }
    try await client.logIn()
    let roll = MemberRoll(of: plan, among: try await client.members())
    try roll.checkRemoval(of: plan.name)
    let learnersMax = self.learnersMax(supervisor)
    // Before it is out of the cluster, it has to be clear that it can come back.
    let entry: Entry
    if roll.member?.isLearner == true {
      entry = .learner
    } else if roll.otherLearners < learnersMax {
      entry = .learnerToBePromoted
    } else if roll.otherVotersDecideWithOneMore {
      entry = .voter
    } else {
      throw ControlError(
        "\(plan.name) was not replaced: it must rejoin as a learner, but the cluster already has "
          + "the maximum number of learners (max-learners: \(learnersMax)); promote or remove a "
          + "learner first"
      )
    }
    try await leave(member, client, roll.member, supervisor)
    supervisor.dismiss(member)
    do throws(ControlError) {
      try await join(plan, as: entry, in: supervisor.cluster, supervisor) {}
    } catch {
      guard supervisor.member(named: plan.name) == nil
      else { throw error }
      throw ControlError(
        "\(error.description). \(plan.name) is no longer a member; to add it again, run: "
          + "launcher add \(plan.name)\(supervisor.configOption)")
    }
  }

  private static let defaultLearnersMax =
    Int(FlagTable.spec(named: "max-learners")?.defaultText ?? "") ?? 1

  /// The least that one of the members allows, as any of them may be asked.
  private func learnersMax(_ supervisor: isolated Supervisor) -> Int {
    supervisor.members.map { member in
      ["max-learners", "experimental-max-learners"].lazy
        .compactMap { Int(member.plan.value(of: $0)) }.first
        ?? Self.defaultLearnersMax
    }.min() ?? Self.defaultLearnersMax
  }

  /// Removal from the cluster, the end of the process, and the data out of the way.
  ///
  /// - Parameter known: what the cluster calls it; nil if it is out already.
  private func leave(
    _ member: ManagedMember, _ client: ClusterClient, _ known: EtcdClient.Member?,
    _ supervisor: isolated Supervisor
  ) async throws(ControlError) {
    let plan = member.plan
    member.cancelRestart()
    if let known {
      // It ends by itself when it hears of it; that is no reason to start it again.
      try await member.expectExit { () async throws(ControlError) in
        try await client.remove(known.id)
      }
      say("is no longer a member of the cluster (ID \(known.id.hex))", plan.name, supervisor)
    }
    // A restart may have started it meanwhile, to give the removal its quorum.
    member.isLeaving = true
    defer { member.isLeaving = false }
    member.cancelRestart()
    try await member.expectExit {
      if !plan.rejoins { await supervisor.waitForExit(of: member, atMost: Self.leaveTime) }
    }
    if member.phase.isAlive { session.send(.note(await supervisor.stop(member))) }
    member.claims = []
    supervisor.network?.faults.forget(plan.name)
    let path = member.dataPath
    guard (try? FileSystem.exists(path)) != false else { return }
    let aside: String
    do throws(SystemCallError) { aside = try Files.putAside(path, as: path + ".removed") } catch {
      throw ControlError("\(error); move \(member.dataPath) aside by hand")
    }
    say("no longer uses its old data, which was moved to \(aside)", plan.name, supervisor)
  }

  private func clusterClient(
    without excluded: ManagedMember? = nil, _ supervisor: isolated Supervisor
  ) throws(ControlError) -> ClusterClient {
    let running = supervisor.members.filter {
      $0 != excluded && $0.phase == .running && !supervisor.isCutOff($0)
    }
    guard !running.isEmpty else {
      if let excluded, supervisor.members.count == 1 {
        throw ControlError(
          "\(excluded.name) is the only member and holds the only copy "
            + "of the data; to stop it, run: launcher stop")
      }
      throw ControlError("no other member is running that could handle the membership change")
    }
    return try ClusterClient(
      running.map { supervisor.directPlan(of: $0) }, in: supervisor.cluster, user: request.user)
  }

  private func say(_ text: String, _ name: String, _ supervisor: isolated Supervisor) {
    supervisor.console.print("\(name) \(text)")
    session.send(.note("\(name) \(text)"))
  }
}

/// One member's place in the cluster, as the cluster says it.
struct MemberRoll {
  /// Nil if it is no member any more.
  let member: EtcdClient.Member?
  let otherVoters: Int
  let otherLearners: Int

  init(of plan: MemberPlan, among listed: [EtcdClient.Member]) {
    member = listed.first { $0.name == plan.name || $0.peerURLs.contains(plan.peerURL.description) }
    let others = listed.filter { [member] in $0.id != member?.id }
    otherLearners = others.filter(\.isLearner).count
    otherVoters = others.count - otherLearners
  }

  /// One voter more, which has nothing yet and may never start, leaves the others able to decide.
  var otherVotersDecideWithOneMore: Bool { otherVoters > (otherVoters + 1) / 2 }

  /// - Throws: ``ControlError`` if nobody were left to decide.
  func checkRemoval(of name: String) throws(ControlError) {
    guard otherVoters > 0 else {
      throw ControlError(
        "\(name) is the only voter, and a cluster needs at least one; to stop it, run: launcher "
          + "stop")
    }
  }
}

/// Addresses for one more member: the next free ports in the manner of the others.
struct FreeAddresses {
  private static let step: UInt16 = 10_000
  let client: EtcdURL
  let peer: EtcdURL

  init(
    beside file: ClusterFile, ephemeral: Range<Int> = PortClaim.ephemeral,
    isInUse: (EtcdURL) -> Bool = { PortClaim($0.port) == nil || Preflight.isInUse($0) }
  ) {
    let taken = file.ports
    let last = file.members.last
    func next(_ url: EtcdURL?, _ fallback: UInt16, _ taken: Set<UInt16>) -> EtcdURL {
      let before = url?.port ?? fallback
      var port = before < UInt16.max - Self.step ? before + Self.step : before - Self.step
      if ephemeral.contains(Int(port)) { port = before }
      var next: EtcdURL {
        EtcdURL(scheme: url?.scheme ?? .http, host: url?.host ?? "127.0.0.1", port: port)
      }
      // If no port is free, the checks before the start report it.
      for _ in 0..<UInt16.max {
        if !taken.contains(port), !ephemeral.contains(Int(port)), !isInUse(next) { break }
        port = port < UInt16.max ? port + 1 : 1024
      }
      return next
    }
    client = next(last?.clientURL, 2379, taken)
    peer = next(last?.peerURL, 2380, taken.union([client.port]))
  }
}
