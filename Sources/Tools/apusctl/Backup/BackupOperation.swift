import ApusBackup
import ApusBase
import ApusCommandKit
import EtcdClient

/// Repeats a request to all members until the writer has fulfilled it, so it survives a failover.
final class BackupOperation {
  private typealias Member = BackupMembers.Member

  private static let pollInterval = Duration.milliseconds(200)
  /// A member has already retried each request that it reports as failed.
  private static let failuresMax: UInt64 = 5
  /// Longer than a follower needs to step in.
  private static let writerTimeout = Duration.seconds(60)

  private let cluster: BackupMembers
  private let deadline: Instant
  /// Members that write if those they wait for do not. While one responds, only their failures count.
  private var waiting: Set<MemberID> = []
  /// Of the writer, if it is known and votes.
  let endpoint: Endpoint

  init(_ cluster: BackupMembers, timeout: Duration) async throws(CommandFailure) {
    guard let member = cluster.members.first(where: \.report.isWriter) ?? cluster.members.first
    else {
      throw Self.failure("no member that responds runs this release of Apus with --backup-to")
    }
    endpoint = try await cluster.endpointForWrites(preferring: member)
    (self.cluster, deadline) = (cluster, .now + timeout)
  }

  /// Returns the differences that ``reconfigure()`` would end.
  func planReconfiguration(ignoresMissing: Bool) throws(CommandFailure) -> [String] {
    guard ignoresMissing || cluster.missing.isEmpty else {
      throw Self.failure(
        "the settings of \(cluster.missing.joined(separator: ", ")) are not known, so nothing was changed. "
          + "Start these members or give their --endpoints. If they run etcd, add --ignore-missing-members"
      )
    }
    guard Set(cluster.members.map(\.report.settings)).count == 1 else {
      let lines = Set(cluster.members.map { "\n  " + line($0, \.settings) }).sorted()
      throw Self.failure(
        "the members have different settings. Give all the same, and restart them:\(lines.joined())"
      )
    }
    return cluster.members.filter { !$0.report.conflict.isEmpty }.map { line($0, \.conflict) }
  }

  func reconfigure() async throws(CommandFailure) {
    _ = try await cluster.send(BackupRequest(.reconfigure))
    _ = try await wait(BackupRequest(.report), for: "the new settings") { members in
      members.allSatisfy(\.report.conflict.isEmpty) ? members.first : nil
    }
  }

  /// Returns the losses that the members had reported.
  func acceptLosses() async throws(CommandFailure) -> [String] {
    let affected = cluster.members.filter { !$0.report.loss.isEmpty }
    _ = try await cluster.send(BackupRequest(.acceptLoss), to: affected)
    _ = try await wait(BackupRequest(.report), for: "the members to accept the loss") { members in
      let isPending = members.contains { member in
        affected.contains {
          $0.report.member == member.report.member && $0.report.loss == member.report.loss
        }
      }
      return isPending ? nil : members.first
    }
    return Set(affected.map { $0.report.loss.printable }).sorted()
  }

  /// What is wrong with the backup although its newest state has been read back.
  func warnings(toleratesLoss: Bool) async throws(CommandFailure) -> [String] {
    let members = try await cluster.send(BackupRequest(.report))
    let loss = members.first { !$0.report.loss.isEmpty }.map {
      "\(line($0, \.loss)). New writes are archived. Mount the target's volume or put the files back. "
        + "If they are gone for good, run \"apusctl backup accept-loss\""
    }
    if let loss, !toleratesLoss { throw Self.failure(loss) }
    let upkeep = members.first { !$0.report.failedUpkeep.isEmpty }.map {
      "\(cluster.name(of: $0)) has failed to \($0.report.failedUpkeep.printable). Its server log has the error"
    }
    return [loss, upkeep].compactMap(\.self)
  }

  func snapshot(through index: LogIndex, notify: (String) -> Void) async throws(CommandFailure) {
    _ = try await wait(BackupRequest(.snapshot, index: index), for: "the snapshot") {
      (members) throws(CommandFailure) in
      if !members.contains(where: \.report.conflict.isEmpty) { try requireAgreement(members) }
      for member in members
      where member.report.isWaiting && waiting.insert(member.report.member).inserted {
        notify(
          "\(cluster.name(of: member)) lacks some entries, and waits for another member to archive "
            + "them. If none does (in about 45 s by default), the backup continues without them. "
            + "To keep waiting instead, interrupt this command")
      }
      return members.first { $0.report.snapshotIndex >= index }
    }
  }

  func check(through index: LogIndex, toleratesConflict: Bool) async throws(CommandFailure)
    -> BackupReport
  {
    try await wait(BackupRequest(.check, index: index), for: "the marker") {
      (members) throws(CommandFailure) in
      if !toleratesConflict { try requireAgreement(members) }
      if let member = members.first(where: { !$0.report.damage.isEmpty }) {
        throw Self.failure(
          "\(line(member, \.damage)). A new snapshot will follow. \"apusutl backup verify\" shows which points are lost"
        )
      }
      return members.first { $0.report.checkedIndex >= index }
    }
  }

  private func requireAgreement(_ members: [Member]) throws(CommandFailure) {
    guard let member = members.first(where: { !$0.report.conflict.isEmpty }) else { return }
    throw Self.failure(
      "\(line(member, \.conflict)). Correct its settings, or give all members the new ones and run "
        + "\"apusctl backup reconfigure\"")
  }

  private func wait(
    _ request: BackupRequest, for subject: String,
    until finished: ([Member]) throws(CommandFailure) -> Member?
  ) async throws(CommandFailure) -> BackupReport {
    var writerSeenAt = Instant.now
    while true {
      let members = try await cluster.send(request)
      if let member = try finished(members) { return member.report }
      let waiters = members.filter { waiting.contains($0.report.member) }
      let decisive = waiters.isEmpty ? members : waiters
      if let member = decisive.first(where: { newFailures(of: $0) >= Self.failuresMax }) {
        throw Self.failure(line(member, \.lastFailure))
      }
      if members.contains(where: { $0.report.isWriter || $0.report.isWaiting }) {
        writerSeenAt = .now
      }
      guard Instant.now - writerSeenAt < Self.writerTimeout else {
        throw Self.failure(
          "no member that responds writes the backup. Give the leader with --endpoints")
      }
      guard Instant.now < deadline else {
        let reason = members.first { newFailures(of: $0) > 0 }.map { line($0, \.lastFailure) }
        throw Self.failure(
          "timed out waiting for \(subject). \(reason ?? "Check the target, or raise --timeout")")
      }
      try? await Task.sleep(for: Self.pollInterval)
    }
  }

  private func newFailures(of member: Member) -> UInt64 {
    let before = cluster.members.first { $0.report.member == member.report.member }
    return member.report.failureCount
      - min((before ?? member).report.failureCount, member.report.failureCount)
  }

  private func line(_ member: Member, _ text: KeyPath<BackupReport, String>) -> String {
    "\(cluster.name(of: member)): \(member.report[keyPath: text].printable)"
  }

  private static func failure(_ text: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.error, text)
  }
}
