// What one member is and does, as `top` shows it.

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

/// The state of a member at one moment.
struct MemberSample: Sendable {
  let id: UInt64
  let name: String
  /// Its first client URL; empty if it has not started yet.
  let url: String
  var isLearner = false
  /// Nil if it does not answer.
  var status: Etcdserverpb_StatusResponse?
  /// Requests since it started; nil if its page cannot be read.
  var puts: Double?
  var reads: Double?
  var alarms: [String] = []
}

extension MemberSample {
  /// The rows of all members, and of their work since an earlier look.
  static func table(
    _ members: [MemberSample], before: [MemberSample], seconds: Double
  ) -> Table {
    let newest = members.compactMap { $0.status?.raftIndex }.max() ?? 0
    return Table(
      header: [
        "name", "endpoint", "role", "lag", "puts/s", "reads/s", "db size", "in use", "alarms",
      ],
      rows: members.map { member in
        let previous = before.first { $0.id == member.id }
        let puts = rate(member.puts, previous?.puts, seconds)
        let reads = rate(member.reads, previous?.reads, seconds)
        return [member.name, member.url, member.role, member.lag(behind: newest), puts, reads]
          + member.sizes + [member.alarms.joined(separator: " ")]
      })
  }

  /// Entries that others have and this member has not applied.
  private func lag(behind newest: UInt64) -> String {
    guard let status else { return "-" }
    return String(newest - min(status.raftAppliedIndex, newest))
  }

  private var sizes: [String] {
    guard let status else { return ["-", "-"] }
    return [NumberText.size(status.dbSize), NumberText.size(status.dbSizeInUse)]
  }

  private var role: String {
    guard let status else { return url.isEmpty ? "not started" : "down" }
    if status.leader == 0 { return "no leader" }
    return status.leader == id ? "leader" : isLearner ? "learner" : "follower"
  }

  /// A counter that has become smaller belongs to a member that was started anew.
  private static func rate(_ now: Double?, _ before: Double?, _ seconds: Double) -> String {
    guard let now, let before, now >= before, seconds > 0 else { return "-" }
    return NumberText.fixed((now - before) / seconds, decimals: 0)
  }
}
