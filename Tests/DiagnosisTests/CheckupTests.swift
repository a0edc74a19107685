import ApusBase
import Testing

@testable import ApusDiagnosis

private let now = 1_800_000_000.0

/// A member that has nothing to complain of.
private func member(_ id: UInt64, _ extra: String = "", before: String = "") -> MemberFigures {
  var status = MemberFigures.Status()
  (status.version, status.leader, status.term) = ("3.7.1", 1, 4)
  (status.index, status.appliedIndex, status.revision) = (90_000, 90_000, 80_000)
  (status.size, status.sizeInUse) = (100_000_000, 90_000_000)
  var member = MemberFigures(
    id: id, name: "m\(id)", endpoint: "10.0.0.\(id):2379", status: .success(status))
  func page(_ more: String) -> Metrics {
    Metrics(
      text: """
        etcd_server_quota_backend_bytes 2e9
        etcd_server_leader_changes_seen_total 1
        process_start_time_seconds \(now - 36_000)
        process_open_fds 50
        process_max_fds 1000
        etcd_debugging_mvcc_watcher_total 7
        etcd_debugging_mvcc_current_revision 80000
        etcd_debugging_mvcc_compact_revision 70000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.008"} 1000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"} 1000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.032"} 1000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 1000
        etcd_disk_backend_commit_duration_seconds_bucket{le="0.008"} 500
        etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"} 500
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="0.0064"} 20
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="0.1024"} 20
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="+Inf"} 20
        \(more)
        """)
  }
  (member.metrics, member.earlier) = (page(extra), page(before))
  member.answerTime = 0.001
  member.clockLead = -0.4...0.6
  member.certificateEnd = Int64(now) + 200 * 86_400
  return member
}

private func cluster(
  _ change: (inout ClusterFigures) -> Void = { _ in }
) -> ClusterFigures {
  var figures = ClusterFigures(
    members: [member(1), member(2), member(3)], alarms: .success([]), keys: .success(KeySample()),
    time: now, window: 3)
  change(&figures)
  return figures
}

private func edit(_ member: inout MemberFigures, _ change: (inout MemberFigures.Status) -> Void) {
  guard var status = member.answer else { return }
  change(&status)
  member.status = .success(status)
}

@Test func aHealthyClusterHasEveryCheckSeen() {
  let checkup = Checkup(cluster())
  #expect(checkup.findings == [])
  #expect(checkup.outcomes.filter { $0.state != .ok } == [])
  #expect(checkup.json["healthy"]?.flag == true)
  #expect(checkup.json["checks"]?.elements?.count == 15)
}

private struct Case: CustomTestStringConvertible, Sendable {
  let check: String
  /// A part of what is said.
  let text: String
  var isCritical = false
  let change: @Sendable (inout ClusterFigures) -> Void
  var testDescription: String { "\(check): \(text)" }

  init(
    _ check: String, _ text: String, isCritical: Bool = false,
    _ change: @escaping @Sendable (inout ClusterFigures) -> Void
  ) {
    (self.check, self.text, self.isCritical, self.change) = (check, text, isCritical, change)
  }
}

private let cases = [
  Case("members", "m3 (10.0.0.3:2379) does not answer: refused") {
    $0.members[2].status = .failure(Unseen("refused"))
  },
  Case("members", "m2 (10.0.0.2:2379) does not answer: refused", isCritical: true) {
    for index in 1...2 { $0.members[index].status = .failure(Unseen("refused")) }
  },
  Case("members", "was added and has never started") {
    $0.members.append(
      MemberFigures(id: 9, name: "", endpoint: "", status: .failure(Unseen("no URL"))))
  },
  Case("members", "m3 is a learner that has caught up (10 entries behind)") {
    $0.members[2].isLearner = true
    edit(&$0.members[2]) { $0.appliedIndex -= 10 }
  },
  Case("leader", "m2 has no leader", isCritical: true) {
    edit(&$0.members[1]) { $0.leader = 0 }
  },
  Case("leader", "49 leader changes in 10 h") {
    $0.members[0].metrics = Metrics(
      text: "etcd_server_leader_changes_seen_total 50\nprocess_start_time_seconds \(now - 36_001)")
  },
  Case("alarms", "NOSPACE is raised by m2", isCritical: true) {
    $0.alarms = .success([.init(member: 2, name: "NOSPACE")])
  },
  Case("versions", "m1 3.7.1, m2 3.7.1, m3 3.4.23") {
    edit(&$0.members[2]) { $0.version = "3.4.23" }
  },
  Case("disk", "m2: 1 % of the WAL fsyncs take longer than 16 ms (900 in the last 3 s)") {
    $0.members[1].metrics = Metrics(
      text: """
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.008"} 1700
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"} 1800
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.032"} 1900
        etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 1900
        """)
  },
  Case("network", "exceeds 6.4 ms, with an election timeout of 50 ms") {
    $0.electionTimeout = .milliseconds(50)
    $0.members[0].metrics = Metrics(
      text: """
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="0.0064"} 1
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="0.1024"} 20
        """)
  },
  Case("load", "m1 has 900 of 1,000 file descriptors open") {
    $0.members[0].metrics = Metrics(text: "process_open_fds 900\nprocess_max_fds 1000")
  },
  Case("load", "m1 sent 5 heartbeats late in the last 3 s") {
    let name = "etcd_server_heartbeat_send_failures_total"
    $0.members[0] = member(1, "\(name) 7", before: "\(name) 2")
  },
  Case("lag", "m2 is 20,000 entries behind") {
    edit(&$0.members[1]) { $0.appliedIndex -= 20_000 }
  },
  Case("clocks", "the clock of m3 is 8.8 s ahead of the clock of m1") {
    $0.members[2].clockLead = 9.4...10.4
  },
  Case("certificates", "the certificate of m2 (10.0.0.2:2379) expires in 20 days") {
    $0.members[1].certificateEnd = Int64(now) + 20 * 86_400
  },
  Case("certificates", "expired 3 days ago", isCritical: true) {
    $0.members[1].certificateEnd = Int64(now) - 3 * 86_400
  },
  Case("space", "m1 uses 1.9 GB of 2.0 GB, 90 MB of it for keys and their history") {
    edit(&$0.members[0]) { $0.size = 1_900_000_000 }
  },
  Case("space", "quotas differ: m1 2.0 GB, m2 2.0 GB, m3 8.0 GB") {
    $0.members[2].metrics = Metrics(text: "etcd_server_quota_backend_bytes 8e9")
  },
  Case("history", "200,000 revisions kept, never compacted") {
    $0.members[0].metrics = Metrics(
      text: "etcd_debugging_mvcc_current_revision 2e5\netcd_debugging_mvcc_compact_revision -1")
  },
  Case("history", "199,000 revisions kept, compacted 2 days ago") {
    $0.members[0].metrics = Metrics(
      text: """
        etcd_debugging_mvcc_current_revision 2e5
        etcd_debugging_mvcc_compact_revision 1000
        etcd_debugging_mvcc_db_compaction_last \(now - 172_800)
        """)
  },
  Case("values", #"the value of "big" is 1.4 MB"#) {
    var sample = KeySample()
    sample.add(stored: "big".utf8, valueBytes: 1_400_000)
    $0.keys = .success(sample)
  },
  Case("values", #""a" holds up to 200 kB and was written 30 times in the last 130 changes"#) {
    $0.keys = .success(sample(hot: 30, of: 130, bytes: 200_000))
  },
  Case("writes", #""a" accounts for 80 % of the last 1,000 changes, about 800 per second"#) {
    $0.keys = .success(sample(hot: 800, of: 1000, bytes: 10))
    let name = "etcd_debugging_mvcc_current_revision"
    $0.members[0].metrics = Metrics(text: "\(name) 83000")
  },
  Case("watches", "m1: 2 of 9 watches are behind, 70 events are pending") {
    let text = """
      etcd_debugging_mvcc_watcher_total 2
      etcd_debugging_mvcc_slow_watcher_total 2
      etcd_debugging_mvcc_pending_events_total 70
      """
    $0.members[0] = member(1, text, before: text)
  },
]

private func sample(hot: Int, of all: Int, bytes: Int) -> KeySample {
  var sample = KeySample()
  for index in 0..<all {
    sample.add(change: index < hot ? "a".utf8 : "b\(index)".utf8, valueBytes: bytes)
  }
  return sample
}

@Test(arguments: cases)
private func whatIsWrongIsNamedWithItsFigure(_ wrong: Case) throws {
  let outcomes = Checkup(cluster(wrong.change)).outcomes
  let outcome = try #require(outcomes.first { $0.check == wrong.check })
  #expect(outcome.findings.contains { $0.text.contains(wrong.text) }, "\(outcome)")
  #expect(outcome.state == (wrong.isCritical ? .critical : .warning))
  #expect(!outcome.findings.contains { $0.advice.isEmpty })
}

@Test func harmlessFiguresAreNoFindings() {
  let figures = cluster {
    // One key that a quiet cluster renews; a watch that has just begun.
    $0.keys = .success(sample(hot: 1000, of: 1000, bytes: 10))
    $0.members[0] = member(1, "etcd_debugging_mvcc_slow_watcher_total 1")
  }
  #expect(Checkup(figures).findings == [])
}

@Test func whatCannotBeSeenIsSaidAndIsNothingWrong() {
  let checkup = Checkup(
    cluster {
      for index in $0.members.indices {
        ($0.members[index].metrics, $0.members[index].earlier) = (nil, nil)
        $0.members[index].clockLead = nil
      }
      $0.keys = .failure(Unseen("permission denied"))
      $0.alarms = .failure(Unseen("permission denied"))
    })
  #expect(checkup.isHealthy)
  let unseen = checkup.outcomes.filter { $0.state == .unseen }.map(\.check)
  #expect(
    unseen == [
      "alarms", "disk", "network", "load", "clocks", "space", "history", "values", "writes",
      "watches",
    ])
  #expect(!checkup.outcomes.contains { $0.state == .unseen && $0.unseen.isEmpty })
}
