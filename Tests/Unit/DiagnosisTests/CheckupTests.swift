import ApusBase
import ApusUsage
import Testing

@testable import ApusDiagnosis

private let now = 1_800_000_000.0

/// A member that has nothing to complain of.
private func member(_ id: UInt64, _ extra: String = "", before: String = "") -> MemberFigures {
  var status = MemberFigures.Status()
  (status.version, status.leader, status.term) = ("3.7.1", 1, 4)
  (status.index, status.appliedIndex, status.revision) = (90_000, 90_000, 80_000)
  (status.size, status.sizeInUse) = (100_000_000, 90_000_000)
  status.roles = [1: .voter, 2: .voter, 3: .voter]
  var member = MemberFigures(
    id: id, name: "m\(id)", endpoint: "10.0.0.\(id):2379", status: .success(status))
  member.earlierAnswer = status
  func page(_ more: String) -> Metrics {
    Metrics(
      text: """
        etcd_server_quota_backend_bytes 2e9
        etcd_server_leader_changes_seen_total 1
        process_start_time_seconds \(now - 360)
        apus_build_info{version="0.1.0"} 1
        apus_store_damaged 0
        apus_long_jobs 0
        apus_member_slow_without_reserve 0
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
  member.slowRequests = []
  member.clockLead = -0.4...0.6
  member.certificateEnd = Int64(now) + 200 * 86_400
  return member
}

private func cluster(
  _ change: (inout ClusterFigures) -> Void = { _ in }
) -> ClusterFigures {
  var figures = ClusterFigures(
    members: [member(1), member(2), member(3)], keys: .success(KeySample()),
    time: now, window: 3)
  change(&figures)
  return figures
}

private func edit(_ member: inout MemberFigures, _ change: (inout MemberFigures.Status) -> Void) {
  guard var status = member.answer else { return }
  change(&status)
  member.status = .success(status)
}

@Test func aHealthyClusterHasEveryCheckSeenThatItsMetricsAllow() {
  let checkup = Checkup(cluster { backUp(&$0, "apus_backup_restorable 1") })
  #expect(checkup.findings == [])
  #expect(
    checkup.outcomes.filter { $0.state != .ok }.map(\.check) == [
      "rollback", "production",
    ])
  #expect(checkup.json["healthy"]?.flag == true)
  #expect(checkup.json["checks"]?.elements?.count == 26)
}

@Test func theSlowestRequestsOfAllMembersAreListedWithoutAFinding() throws {
  func request(_ seconds: Int) -> SlowRequest {
    SlowRequest(
      method: "Put", key: Bytes("k".utf8), client: "user:ann", code: 1, age: .seconds(30),
      took: .seconds(seconds + 1),
      steps: [
        .init(name: "leader", meaning: "the leader", took: .seconds(1)),
        .init(name: "disk", meaning: "the disk", took: .seconds(seconds)),
      ])
  }
  let checkup = Checkup(
    cluster {
      $0.members[0].slowRequests = (2...7).map(request)
      $0.members[1].slowRequests = SlowRequest.requests(in: SlowRequest.report([request(20)]))
      $0.members[2].slowRequests = nil
    })
  let outcome = try #require(checkup.outcomes.first { $0.check == "requests" })
  #expect(checkup.isHealthy && outcome.details.count == 5)
  #expect(
    outcome.details.first
      == #"m2: Put "k" by user:ann was given up after 21 s, 30 s ago; disk 20 s (the disk)"#)
  #expect(outcome.unseen == ["slow requests: not reported by m3"])
}

@Test func withoutAMemberListTheEndpointsStandForTheMembers() {
  let checkup = Checkup(
    cluster {
      $0.members = []
      $0.endpoints = ["a", "b"].map {
        EndpointFigures(address: $0, identity: .failure(Unseen("refused")))
      }
      $0.endpoints[0].metricsOnly = Metrics(
        text: """
          etcd_server_has_leader 0
          etcd_network_known_peers{Local="1",Remote="1"} 1
          etcd_network_known_peers{Local="1",Remote="2"} 1
          etcd_network_known_peers{Local="1",Remote="removed"} 0
          etcd_network_active_peers{Local="1",Remote="2"} 0
          """)
    })
  #expect(
    checkup.outcomes[0].findings.map(\.text) == [
      "b does not answer: refused", "a is connected to 0 of 1 other member",
    ])
  #expect(checkup.outcomes.first { $0.check == "network" }?.state == .unseen)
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

private func endpoint(
  _ address: String, cluster: UInt64 = 7, member: UInt64,
  _ change: (inout EndpointFigures.Identity) -> Void = { _ in }
) -> EndpointFigures {
  var identity = EndpointFigures.Identity(cluster: cluster, member: member)
  (identity.members, identity.clientURLs, identity.startTime) = ([1, 2, 3], ["m\(member)"], 100)
  change(&identity)
  return EndpointFigures(address: address, identity: .success(identity))
}

private func certificate(_ use: String, _ kind: String, days: Double) -> String {
  #"apus_certificate_expiry_timestamp_seconds{use="\#(use)",kind="\#(kind)",path="/\#(kind).pem","#
    + #"subject="CN=a",serial="\#(days)"} \#(now + days * 86_400)"#
}

/// All members write a backup, and the first has these metrics as well.
private func backUp(_ figures: inout ClusterFigures, _ extra: String, before: String = "") {
  let enabled = "apus_backup_enabled 1\n"
  figures.members = [
    member(1, enabled + extra, before: before), member(2, enabled), member(3, enabled),
  ]
}

/// A member with a month of good figures. Without `recently` it reports only totals, like etcd.
private func aged(
  recently: [(series: String, bound: String, count: Int)] = [], slowSyncs: Int = 0
) -> MemberFigures {
  let lines = recently.map {
    #"apus_recent_increase{bound="\#($0.bound)",peer="",series="\#($0.series)"} \#($0.count)"#
  }
  func page(slowSyncs: Int) -> Metrics {
    Metrics(
      text: """
        process_start_time_seconds \(now - 30 * 86_400)
        etcd_server_leader_changes_seen_total 12
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 9000000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="0.256"} 9000000
        etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} \(9_000_000 + slowSyncs)
        etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="0.0064"} 90000
        \(lines.isEmpty ? "" : "apus_recent_window_seconds 600")
        \(lines.joined(separator: "\n"))
        """)
  }
  var aged = member(1)
  (aged.metrics, aged.earlier) = (page(slowSyncs: slowSyncs), page(slowSyncs: 0))
  return aged
}

@Test(arguments: [
  (fast: 0, all: 2, latest: 0), (fast: 2, all: 9, latest: 0), (fast: 1, all: 20, latest: 1),
])
func slowProbesOfAPauseOrAStartDoNotBlameTheNetwork(probes: (fast: Int, all: Int, latest: Int)) {
  func page(without latest: Int) -> Metrics {
    let counts = [("0.0064", probes.fast), ("3.2768", probes.fast), ("+Inf", probes.all)]
    return Metrics(
      text: counts.map {
        #"etcd_network_peer_round_trip_time_seconds_bucket{To="x",le="\#($0)"} \#($1 - latest)"#
      }.joined(separator: "\n") + "\nprocess_start_time_seconds \(now - 60)")
  }
  let figures = cluster {
    ($0.members[0].metrics, $0.members[0].earlier) = (
      page(without: 0), page(without: probes.latest)
    )
  }
  #expect(Checkup.network(figures).findings.isEmpty)
}

@Test func lifetimeTotalsNeverShowThatAllIsWell() {
  let figures = cluster { $0.members = [aged(), aged()] }
  #expect(Checkup.disk(figures).state == .unseen && Checkup.network(figures).state == .unseen)
  #expect(Checkup.leader(figures).seen.hasSuffix("0 leader changes in 3 s"))
  #expect(!Checkup.leader(figures).unseen.isEmpty)
}

@Test(arguments: [Double.infinity, -.infinity, .nan, 1e300, -1e300, 1e-300, 0])
func everyFindingIsWrittenWithAnyTime(value: Double) {
  for wrong in cases {
    var figures = cluster(wrong.change)
    (figures.time, figures.window, figures.members[0].answerTime) = (value, value, value)
    #expect(JSONValue(parsing: Checkup(figures).json.compactText) != nil)
  }
}

private let cases: [Case] = [
  Case(
    "cluster", "a and b are not in the same cluster: their cluster IDs are 7 and 8",
    isCritical: true
  ) {
    $0.endpoints = [endpoint("a", member: 1), endpoint("b", cluster: 8, member: 2)]
  },
  Case("cluster", "two processes have the member ID 1", isCritical: true) {
    $0.endpoints = [endpoint("a", member: 1), endpoint("b", member: 1) { $0.startTime = 101 }]
  },
  Case("cluster", "two processes have the member ID 2", isCritical: true) {
    $0.endpoints = [endpoint("a", member: 2), endpoint("b", member: 2) { $0.clientURLs = ["x"] }]
  },
  Case("cluster", "missing from the other's member list", isCritical: true) {
    $0.endpoints = [endpoint("a", member: 1), endpoint("b", member: 2) { $0.members = [2] }]
  },
  Case("cluster", "the --initial-cluster of m1 names 2 members") {
    $0.members[0] = member(1, "apus_initial_cluster_unknown_members 2")
  },
  Case("cluster", "c is running but serves no requests: it is not a member of a cluster (removed)")
  {
    $0.endpoints = [EndpointFigures(address: "c", identity: .failure(Unseen("closed")))]
    $0.endpoints[0].metricsOnly = Metrics(text: #"apus_autopilot_waiting{reason="removed"} 1"#)
  },
  Case("integrity", "the store of m1 is damaged (3 values)") {
    $0.members[0] = member(1, "apus_store_damaged 1\napus_store_damaged_values 3")
  },
  Case("integrity", "the store of m2 is damaged, and a repair is in progress") {
    $0.members[1] = MemberFigures(id: 2, name: "m2", endpoint: "", status: .failure(Unseen("")))
    $0.members[1].metricsOnly = Metrics(text: "apus_store_damaged 1\napus_repair_in_progress 1")
  },
  Case("integrity", "the WAL of m1 is damaged, and it cannot repair itself", isCritical: true) {
    $0.members[0] = member(1, "apus_wal_damaged 1\napus_repair_blocked 1")
  },
  Case("integrity", "m1 has repaired its data 2 times, most recently 10 min ago") {
    $0.members[0] = member(
      1, "apus_repairs_total 2\napus_repair_last_timestamp_seconds \(now - 600)")
  },
  Case("integrity", "the members' data differs, according to m3") {
    $0.members[2] = member(3, "apus_hash_mismatch 1")
  },
  Case("integrity", "m2 met an entry that releases of etcd apply differently") {
    $0.members[1] = member(2, "apus_disputed_entry_index 17")
  },
  Case("integrity", "the keys differ after the same entries", isCritical: true) {
    edit(&$0.members[2]) { $0.revision += 1 }
    $0.members[2].earlierAnswer = $0.members[2].answer
  },
  Case("integrity", "m2 is at revision 7, m3 is at revision 8", isCritical: true) {
    for (id, revision) in [(2, 7), (3, 8)] {
      let line = "etcd_debugging_auth_revision \(revision)"
      $0.members[id - 1] = member(UInt64(id), line, before: line)
    }
  },
  Case("backup", "the writes of the last 5 min are not in the backup") {
    backUp(&$0, "apus_backup_restorable 1\napus_backup_lag_seconds 300")
  },
  Case("backup", "the newest writes cannot be restored") { backUp(&$0, "") },
  Case("backup", "the backup is not written by m1") {
    backUp(&$0, "apus_backup_settings_differ 1")
  },
  Case("backup", "a file that a restore of the newest writes needs cannot be read back") {
    backUp(&$0, "apus_backup_restorable 1\napus_backup_read_back_failed 1")
  },
  Case("backup", "the target has lost files") {
    backUp(&$0, "apus_backup_restorable 1\napus_backup_lost 1")
  },
  Case("backup", "the last attempt to take a snapshot, delete old files") {
    backUp(&$0, "apus_backup_restorable 1\napus_backup_upkeep_failed 1")
  },
  Case("backup", "2 backup requests of m1 failed") {
    backUp(&$0, "apus_backup_failures_total 5", before: "apus_backup_failures_total 3")
  },
  Case("backup", "continuous backup is off on m2, m3") {
    $0.members[0] = member(1, "apus_backup_enabled 1\napus_backup_restorable 1")
  },
  Case("certificates", #"the peer certificate "CN=a" in /certificate.pem of m1 expires in 3 days"#)
  {
    $0.members[0] = member(1, certificate("peer", "certificate", days: 3))
  },
  Case(
    "certificates", #"the peer CA "CN=a" in /ca.pem of m1, m2, m3 expires in 24 h"#,
    isCritical: true
  ) {
    $0.members = (1...3).map { member($0, certificate("peer", "ca", days: 1)) }
  },
  Case("certificates", #"the client CA "CN=a" in /ca.pem of m1 expired 3 days ago"#) {
    $0.members[0] = member(
      1, [-3, 900].map { certificate("client", "ca", days: $0) }.joined(separator: "\n"))
  },
  Case("space", "m1 has only 3.0 MB free on the disk of its WAL", isCritical: true) {
    $0.members[0] = member(1, #"apus_disk_free_bytes{use="wal"} 3e6"#)
  },
  Case("space", "m1 has only 300 MB free on the disk of its store") {
    $0.members[0] = member(1, #"apus_disk_free_bytes{use="data"} 3e8"#)
  },
  Case("versions", "m3 3.7.1 (Apus 0.2.0)") {
    $0.members[2].metrics = Metrics(text: #"apus_build_info{version="0.2.0"} 1"#)
  },
  Case("alarms", "CORRUPT is raised by 0", isCritical: true) {
    edit(&$0.members[0]) { $0.errors = ["etcdserver: no leader", "alarm:CORRUPT "] }
  },
  Case("members", "m2 (b) does not answer: it is in standby") {
    $0.members[1] = MemberFigures(id: 2, name: "m2", endpoint: "b", status: .failure(Unseen("")))
    $0.members[1].metricsOnly = Metrics(text: "apus_store_damaged 1")
  },
  // Behind a port-forward, the quorum is not lost.
  Case("members", "m3 (10.0.0.3:2379) does not answer: no route") {
    $0.members[0] = member(1, #"etcd_network_active_peers{Local="1",Remote="2"} 1"#)
    for index in 1...2 { $0.members[index].status = .failure(Unseen("no route")) }
  },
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
  Case("members", "the learner m3 leads a cluster of its own") {
    $0.members[2].isLearner = true
    edit(&$0.members[2]) { $0.leader = 3 }
  },
  Case("lag", "the permanent learner m3 is") {
    $0.members[2] = member(3, "apus_permanent_learner 1\napus_learner_lag_seconds 600")
    $0.members[2].isLearner = true
  },
  Case("leader", "m2 has no leader", isCritical: true) {
    edit(&$0.members[1]) { $0.leader = 0 }
  },
  Case("leader", "49 leader changes in 10 h") {
    $0.members[0].metrics = Metrics(
      text: "etcd_server_leader_changes_seen_total 50\nprocess_start_time_seconds \(now - 36_001)")
    $0.members[0].earlier = $0.members[0].metrics
  },
  Case("alarms", "NOSPACE is raised by m2", isCritical: true) {
    edit(&$0.members[0]) { $0.errors = ["memberID:2 alarm:NOSPACE "] }
  },
  Case("versions", "m2 3.7.1 (Apus 0.1.0), m3 3.4.23") {
    $0.members[2].metrics = nil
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
  Case("disk", "m1: half of the WAL fsyncs take longer than 256 ms (40 in the last 10 min)") {
    $0.members = [
      aged(
        recently: [
          ("disk_wal_fsync_duration_seconds_bucket", "0.256", 0),
          ("disk_wal_fsync_duration_seconds_bucket", "+Inf", 40),
        ])
    ]
  },
  Case("disk", "m1: half of the WAL fsyncs take longer than 256 ms (6 in the last 3 s)") {
    $0.members = [aged(slowSyncs: 6)]
  },
  Case("disk", "m1: the WAL fsyncs that are longer than 100 ms add up to at least 77 s") {
    let name = "disk_wal_fsync_duration_seconds_bucket"
    $0.members = [
      aged(recently: [(name, "0.001", 60_000), (name, "0.256", 60_000), (name, "+Inf", 60_300)])
    ]
  },
  Case("disk", "m1 has pending writes, but has finished no WAL fsync in the last 3 s") {
    let text = """
      etcd_server_proposals_pending 1
      etcd_server_proposals_applied_total 9
      etcd_disk_wal_fsync_duration_seconds_count 9
      """
    $0.members[0] = member(1, text, before: text)
  },
  Case("leader", "8 leader changes in 10 min") {
    $0.members = [aged(recently: [("server_leader_changes_seen_total", "", 8)])]
  },
  Case("network", "exceeds 3.3 s") {
    $0.members[0] = aged(
      recently: [
        ("network_peer_round_trip_time_seconds_bucket", "3.2768", 0),
        ("network_peer_round_trip_time_seconds_bucket", "+Inf", 5),
      ])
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
  Case("reserve", "m2 waits up to 300 ms for its disk, much longer than the other members; the") {
    $0.members[1] = member(
      2,
      """
      apus_member_slow{cause="cpu"} 0
      apus_member_slow{cause="disk"} 1
      apus_member_delay_milliseconds{cause="disk"} 300
      apus_member_slow_without_reserve 1
      """)
  },
  Case("reserve", "a disk of m2 refuses writes") { $0.members[1] = member(2, "apus_disk_full 1") },
  Case("reserve", "a disk of m2 hangs") { $0.members[1] = member(2, "apus_disk_hung 1") },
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

@Test func twoAddressesOfOneMemberAreOneCluster() {
  let figures = cluster {
    $0.endpoints = [
      endpoint("a", member: 1), endpoint("alias", member: 1), endpoint("b", member: 2),
      endpoint("learner", member: 3) { ($0.members, $0.clientURLs) = (nil, nil) },
    ]
  }
  #expect(Checkup(figures).findings == [])
}

@Test func aFinishedRepairAndAnIdleBackupAreShownButAreNoFindings() {
  let checkup = Checkup(
    cluster {
      backUp(
        &$0,
        """
        apus_repairs_total 1
        apus_repair_last_timestamp_seconds \(now - 600)
        apus_backup_restorable 1
        apus_backup_last_entry_timestamp_seconds \(now - 10_800)
        """)
    })
  #expect(checkup.findings == [])
  let seen = checkup.outcomes.map(\.seen).joined()
  #expect(seen.contains("m1 has repaired its data 1 time, most recently 10 min ago"))
  #expect(seen.contains("the newest archived entry is 3 h old"))
}

@Test func aMemberThatLagsOrMovesDoesNotDiffer() {
  let figures = cluster {
    edit(&$0.members[1]) { $0.revision += 1 }
    edit(&$0.members[2]) { ($0.appliedIndex, $0.revision) = (89_999, 79_999) }
    $0.members[2].earlierAnswer = $0.members[2].answer
  }
  #expect(Checkup.integrity(figures).findings == [])
}

@Test func integrityNamesTheMembersThatWereNotCompared() {
  let line = "apus_hash_check_last_success_timestamp_seconds \(now - 20)"
  let outcome = Checkup.integrity(
    cluster { $0.members[..<2] = [member(1, line), member(2, line)] })
  #expect(outcome.seen.contains("the hashes of m1, m2 matched a majority's 20 s ago"))
  #expect(outcome.unseen.first?.contains("keys, users and roles of m3") == true)
}

@Test func anotherPatchOfEtcdIsNoUnfinishedUpgrade() {
  func besideEtcd(_ versions: String...) -> Outcome {
    let figures = cluster { figures in
      for (index, version) in versions.enumerated() {
        edit(&figures.members[index]) { $0.version = version }
        figures.members[index].metrics = Metrics(text: "")
      }
    }
    return Checkup.versions(figures)
  }
  #expect(besideEtcd("3.7.9", "3.7.9").state == .ok)
  #expect(besideEtcd("3.7.9", "3.7.2").state == .warning)
  #expect(besideEtcd("3.6.18").state == .warning)
}

@Test func whatCannotBeSeenIsSaidAndIsNothingWrong() {
  let checkup = Checkup(
    cluster {
      for index in $0.members.indices {
        ($0.members[index].metrics, $0.members[index].earlier) = (nil, nil)
        $0.members[index].clockLead = nil
      }
      $0.keys = .failure(Unseen("permission denied"))
    })
  #expect(checkup.isHealthy)
  let unseen = checkup.outcomes.filter { $0.state == .unseen }.map(\.check)
  #expect(
    unseen == [
      "integrity", "backup", "reserve", "disk", "network", "load", "jobs", "clocks", "space",
      "history", "values", "writes", "watches", "clients", "rollback", "copies", "production",
    ])
  #expect(!checkup.outcomes.contains { $0.state == .unseen && $0.unseen.isEmpty })
}

@Test(arguments: [true, false]) func noMembershipChangeIsAdvisedWithoutAQuorum(isVoterDown: Bool) {
  let figures = cluster { figures in
    figures.members[2].isLearner = true
    figures.members.append(
      MemberFigures(id: 9, name: "", endpoint: "", status: .failure(Unseen("no URL"))))
    if isVoterDown {
      figures.members[1] = MemberFigures(
        id: 2, name: "m2", endpoint: "", status: .failure(Unseen("refused")))
    } else {
      for slot in 0..<3 { edit(&figures.members[slot]) { $0.leader = 0 } }
    }
  }
  let findings = "\(Checkup(figures).findings)"
  #expect(
    findings.contains("until the cluster has a quorum") && !findings.contains("apusctl member"))
}

private func job(_ labels: String, ratio: Double? = nil) -> String {
  "apus_long_jobs 1\napus_long_job_seconds{\(labels)} 150\n"
    + (ratio.map { "apus_long_job_progress_ratio{\(labels)} \($0)" } ?? "")
}

private let joiner = MemberFigures(id: 10, name: "", endpoint: "", status: .failure(Unseen("")))
private let sending = job(#"kind="send",peer="a",phase="sending a snapshot""#, ratio: 0.437)

@Test func longJobsAreListedWithoutAFinding() {
  let hashing = job(#"kind="hash",peer="",phase="hashing the history""#)
  let outcome = Checkup.jobs(cluster { $0.members = [member(1, sending), member(10, hashing)] })
  #expect(outcome.state == .ok)
  #expect(
    outcome.details == [
      "m1 to m10: sending a snapshot (43 % done, running for 2 min)",
      "m10: hashing the history (running for 2 min)",
    ])
}

@Test func aJoinerThatIsRunningIsNotToBeRemoved() {
  func finding(leader: MemberFigures, relayed: String? = nil) -> String {
    var joiner = joiner
    joiner.relayedMetrics = relayed.map { Metrics(text: $0) }
    let findings = Checkup.members(cluster { $0.members = [leader, joiner] }).findings
    return findings.map { "\($0.text); \($0.advice)" }.joined()
  }
  var withoutMetrics = member(1)
  withoutMetrics.metrics = nil
  let installing = job(#"kind="install",peer="",phase="installing a snapshot""#, ratio: 0.5)
  let connected = #"etcd_network_active_peers{Local="1",Remote="a"} 1"#
  for (text, expected) in [
    (finding(leader: member(1, sending)), "m1 is sending a snapshot (43 % done"),
    (finding(leader: member(1, sending), relayed: installing), "it is installing a snapshot (50 %"),
    (finding(leader: member(1, connected)), "is running, and has not caught up yet"),
    (finding(leader: withoutMetrics), "does not serve clients yet"),
  ] {
    #expect(text.contains(expected) && !text.contains("never") && !text.contains("remove"))
  }
  let toAnother = job(#"kind="send",peer="b",phase="sending a snapshot""#)
  #expect(finding(leader: member(1, toAnother)).contains("has never started"))
}

@Test func theWayBackNamesWhatEtcdLacksAndAnExceededQuota() {
  let open = "apus_way_back_open{release=\"3.5\"} 1\napus_prefix_quota_limit{prefix=\"a\"} 9\n"
  let outcome = Checkup.wayBack(
    cluster { $0.members = [member(1, open + "apus_etcd_db_size_bytes 3e9"), member(2)] })
  #expect(outcome.seen.hasSuffix("is open on m1; etcd would run without prefix quotas"))
  #expect(outcome.findings.map { $0.text.hasSuffix("exceed the quota") } == [true, false])
}

@Test func theWayBackCountsTheReplayAndIsNotOKWhenItIsOff() {
  #expect(Checkup.wayBack(cluster { _ in }).state == .unseen)
  let metrics =
    "apus_way_back_open{release=\"3.5\"} 1\napus_etcd_db_size_bytes 1e9\napus_etcd_db_replay_bytes "
  #expect(Checkup.wayBack(cluster { $0.members = [member(1, metrics + "0")] }).state == .ok)
  #expect(Checkup.wayBack(cluster { $0.members = [member(1, metrics + "1e9")] }).state == .warning)
}

@Test(arguments: [(12, true), (9, false)])
func memberListsAreComparedOnlyAtTheSameEntry(applied: Int, isNamed: Bool) {
  func page(_ peers: [Int], at index: Int) -> String {
    peers.map { "etcd_network_known_peers{Remote=\"\($0)\"} 1\n" }.joined()
      + "etcd_server_proposals_applied_total \(index)"
  }
  let figures = cluster {
    $0.members[0] = member(1, page([1, 2, 3], at: 20), before: page([1, 2, 3], at: 10))
    $0.members[1] = member(2, page([1, 2, 3, 4], at: applied), before: page([1, 2, 3, 4], at: 5))
  }
  let text = "the member lists differ: 4 is a member according to m2, but not to m1"
  #expect(Checkup(figures).findings.map(\.text) == (isNamed ? [text] : []))
}

@Test func aFullDiskIsFoundWithoutALogin() {
  var endpoint = EndpointFigures(address: "n1:2379", identity: .failure(Unseen("no leader")))
  endpoint.metricsOnly = Metrics(text: "apus_disk_free_bytes{use=\"wal\"} 1e6")
  let outcome = Checkup.space(cluster { ($0.members, $0.endpoints) = ([], [endpoint]) })
  #expect(outcome.state == .critical && outcome.unseen == ["quota: no member reports its status"])
}

@Test(arguments: [true, false]) func aQuorumIsCountedOnlyIfTheListsAgree(agree: Bool) {
  var figures = cluster { $0.members.append(member(4)) }
  for index in agree ? [0, 1] : [0] {
    edit(&figures.members[index]) { $0.roles?[4] = .voter }
    figures.members[index].earlierAnswer = figures.members[index].answer
  }
  for index in [2, 3] { figures.members[index].status = .failure(Unseen("connection refused")) }
  let outcome = Checkup.members(figures)
  #expect(outcome.state == (agree ? .critical : .warning))
  #expect(outcome.findings.contains { $0.advice.contains("quorum is lost") } == agree)
}

@Test func whoVotesIsCompared() {
  func outcome(lasts: Bool = true, _ change: (inout MemberFigures.Status) -> Void) -> [String] {
    var figures = cluster()
    edit(&figures.members[1], change)
    if lasts { figures.members[1].earlierAnswer = figures.members[1].answer }
    let outcome = Checkup.membership(figures)
    return outcome.findings.map(\.text) + outcome.unseen
  }
  func differ(_ claim: String) -> String {
    "the member lists differ: \(claim) according to m2, but not to m1, m3"
  }
  func two(_ voters: String) -> String {
    "the cluster has two voters (\(voters)), so the failure of either stops all writes"
  }
  let unseen = "who votes according to m2: no list to compare"
  #expect(outcome { _ in } == [])
  #expect(outcome { $0.roles?[3] = .learner } == [differ("3 is a learner"), two("m1, m2")])
  #expect(outcome { $0.roles?[10] = .learner } == [differ("a is a member")])
  let ownRole = outcome { ($0.roles, $0.isLearner) = (nil, true) }
  #expect(ownRole == [differ("2 is a learner"), two("m1, m3"), unseen])
  #expect(outcome(lasts: false) { $0.roles?[3] = .learner } == [unseen])
  #expect(outcome { ($0.roles, $0.appliedIndex) = ([1: .learner], 5) } == [unseen])
}

@Test func aLearnerThatEveryListCallsAVoterIsNamed() {
  let metric = "etcd_server_is_learner 1"
  let figures = cluster { $0.members[1] = member(2, metric, before: metric) }
  let text = "the member lists differ: 2 is a learner according to m2, but not to m1, m3"
  #expect(Checkup.membership(figures).findings.first?.text == text)
  #expect(Checkup.membership(cluster { $0.members[1] = member(2, before: metric) }).findings == [])
}

@Test(arguments: ["3.4.23", "3.5.1", "3.6.11", "3.6.12"], [true, false])
func theVotersOfAnOldEtcdAreNotChecked(version: String, hasMetrics: Bool) {
  let figures = cluster {
    $0.members[1].metrics = hasMetrics ? Metrics(text: "etcd_server_is_learner 0") : nil
    edit(&$0.members[1]) { $0.version = version }
  }
  let unseen = Checkup.membership(figures).unseen
  #expect(unseen.map { $0.contains("etcd on m2") } == (version == "3.6.12" ? [] : [true]))
}

@Test(arguments: [true, false]) func aLeaderThatIsMissingFromTheListIsNamed(lasts: Bool) {
  var figures = cluster()
  edit(&figures.members[1]) { $0.leader = 10 }
  if lasts { figures.members[1].earlierAnswer = figures.members[1].answer }
  let texts = Checkup.membership(figures).findings.map(\.text)
  #expect(texts == (lasts ? ["m2 does not list its leader a"] : []))
}

@Test(arguments: [4, 5] as [UInt64]) func followersOfOneLeaderAreNoSeparateStores(term: UInt64) {
  let figures = cluster {
    $0.endpoints = [
      endpoint("a", member: 1) { ($0.members, $0.leader) = ([1, 3], (1, 4)) },
      endpoint("b", member: 2) { $0.leader = (1, term) },
    ]
  }
  let advice = Checkup.cluster(figures).findings.map { $0.advice == Checkup.differingListsAdvice }
  #expect(advice == [term == 4])
}

@Test func adviceIsListedWithoutAFinding() {
  let figures = cluster {
    $0.members = (1...3).map { id in
      member(
        id,
        """
        apus_setting{name="max_learners"} 1
        apus_setting{name="lease_ttl_min_seconds"} \(id)
        apus_setting{name="mutual_tls"} \(id % 2)
        """)
    }
  }
  let checkup = Checkup(figures)
  #expect(checkup.isHealthy)
  #expect(
    checkup.outcomes.flatMap(\.details) == [
      "the shortest lease TTL differs (m1 1, m2 2, m3 3); give all members the same --election-timeout",
      "require mutual TLS from clients and peers on m2", "enable authentication",
      "set --backup-to with --backup-key-file on m1, m2, m3", "set --membership=auto on m1, m2, m3",
      "set --space-policy=auto on m1, m2, m3",
    ])
}
