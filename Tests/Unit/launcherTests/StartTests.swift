import ApusActors
import Testing

@testable import ApusConfiguration
@testable import ApusLauncher

private func plan(_ name: String, _ port: UInt16, flags: [MemberFlag] = []) -> MemberPlan {
  MemberPlan(
    name: name, line: 1, clientURL: EtcdURL(scheme: .http, host: "127.0.0.1", port: port),
    clientURLLine: 2, peerURL: EtcdURL(scheme: .http, host: "127.0.0.1", port: port + 1),
    peerURLLine: 3, flags: flags)
}

private func cluster(_ members: [MemberPlan], dataDirectory: String = "d") -> ClusterFile {
  ClusterFile(
    path: "c.conf", dataDirectory: dataDirectory, dataDirectoryLine: 1, restart: .never,
    members: members)
}

@Test func flagsAreOneWordEachAndTheFilesFlagsComeLast() {
  let flags = [MemberFlag(name: "pre-vote", value: "false", line: 4)]
  let file = cluster([plan("m1", 10, flags: flags), plan("m2", 20)])
  #expect(
    file.arguments(for: file.members[0]) == [
      "--name=m1", "--data-dir=d/m1", "--listen-client-urls=http://127.0.0.1:10",
      "--advertise-client-urls=http://127.0.0.1:10", "--listen-peer-urls=http://127.0.0.1:11",
      "--initial-advertise-peer-urls=http://127.0.0.1:11",
      "--initial-cluster=m1=http://127.0.0.1:11,m2=http://127.0.0.1:21",
      "--initial-cluster-state=new", "--pre-vote=false",
    ])
}

@Test func thePortsOfANewMemberGoOn() {
  let file = cluster([plan("m1", 2379), plan("m2", 22379)])
  let moved = FreeAddresses(beside: file) { $0.port == 32379 }
  #expect((moved.client.port, moved.peer.port) == (32380, 32381))
  let free = FreeAddresses(beside: file) { _ in false }
  #expect(free.client.description == "http://127.0.0.1:32379")
  #expect(free.peer.description == "http://127.0.0.1:32380")
}

@Test(arguments: zip([32379, 40000] as [UInt16], [32381, 61000] as [UInt16]))
func aNewMemberAvoidsEphemeralPorts(last: UInt16, expected: UInt16) {
  let free = FreeAddresses(beside: cluster([plan("m1", last)]), ephemeral: 32768..<61000) { _ in
    false
  }
  #expect((free.client.port, free.peer.port) == (expected, expected + 1))
}

@Test func aPortIsClaimedOnlyOnce() throws {
  let claim = try PortClaim.free()
  #expect(PortClaim(claim.port) == nil)
  #expect(!PortClaim.ephemeral.contains(Int(claim.port)))
}

@Test func contradictingEnvironmentIsLeftOut() {
  let kept = MemberEnvironment.entries(
    from: [
      "PATH=/bin", "ETCD_NAME=x", "ETCD_DATA_DIR=y", "ETCD_CONFIG_FILE=z", "ETCD_LOG_LEVEL=info",
    ],
    arguments: ["--name=m1", "--data-dir=d"])
  let heap = "GLIBC_TUNABLES=glibc.malloc.tcache_count=1000"
  #expect(kept == ["PATH=/bin", "ETCD_LOG_LEVEL=info", heap, "ETCD_SPACE_POLICY=auto"])
  let own = ["GLIBC_TUNABLES=", "ETCD_SPACE_POLICY=manual"]
  #expect(MemberEnvironment.entries(from: own, arguments: []) == own)
  let auto = MemberEnvironment.entries(from: [], arguments: [])
  #expect(auto == [heap, "ETCD_SPACE_POLICY=auto"])
  let byFlag = MemberEnvironment.entries(
    from: [], arguments: ["--space-policy=manual"])
  #expect(byFlag == [heap])
}

@Test func aDataFolderKnowsItsCluster() throws {
  let file = cluster([plan("m1", 10), plan("m2", 20)])
  let stored = """
    {"token": "etcd-cluster", "makes-room": true, "members": [
      {"name": "m1", "peer-url": "http://127.0.0.1:11"},
      {"name": "m2", "peer-url": "http://127.0.0.1:21", "is-new": true}]}
    """
  let identity = try #require(ClusterIdentity(json: Array(stored.utf8)))
  #expect(identity.members.map(\.isNew) == [nil, true])
  #expect(ClusterIdentity(json: identity.jsonFile) == identity)
  #expect(ClusterIdentity(json: ClusterIdentity(of: file).jsonFile)?.makesRoom == true)
  #expect(identity.differences(from: file).isEmpty)

  let token = [MemberFlag(name: "initial-cluster-token", value: "t", line: 9)]
  let other = cluster([plan("m1", 12, flags: token), plan("m3", 30, flags: token)])
  #expect(
    identity.differences(from: other).map { $0.description(path: "c.conf") } == [
      "c.conf:9: initial-cluster-token was \"etcd-cluster\", now it is \"t\"; "
        + "write instead: initial-cluster-token: etcd-cluster",
      "c.conf:3: peer-url of m1 was http://127.0.0.1:11, now it is http://127.0.0.1:13; "
        + "write instead: peer-url: http://127.0.0.1:11",
      "c.conf:1: member m3 was not part of the cluster",
      "c.conf: member m2 (http://127.0.0.1:21) is missing, though it is part of the cluster",
    ])
}

@Test func restartsBackOffAndCalmDown() {
  var always = RestartPlanner(policy: .always)
  let delays = (0..<7).map { _ in always.delay(after: .status(0), ranSeconds: 1) }
  #expect(delays == [1, 2, 4, 8, 16, 30, 30])
  #expect(always.delay(after: .status(0), ranSeconds: 60) == 1)

  var onFailure = RestartPlanner(policy: .onFailure)
  #expect(onFailure.delay(after: .status(0), ranSeconds: 1) == nil)
  #expect(onFailure.delay(after: .status(1), ranSeconds: 1) == 1)
  #expect(onFailure.delay(after: .signal(9), ranSeconds: 1) == 2)

  var never = RestartPlanner(policy: .never)
  #expect(never.delay(after: .signal(9), ranSeconds: 1) == nil)
}

@Test func aRequestedEndIsNotAnAccident() {
  #expect(MemberPhase.stopping.ended(.signal(15)) == .stopped)
  #expect(MemberPhase.killing.ended(.signal(9)) == .killed)
  #expect(MemberPhase.running.ended(.signal(9)).text == "exited (SIGKILL)")
  #expect(MemberPhase.starting.ended(.status(1)).text == "exited (1)")
}

@Test func excerptKeepsTheTailOrTheReasonOfARefusal() {
  var excerpt = LogExcerpt()
  for number in 1...12 { excerpt.append("line \(number)") }
  #expect(excerpt.lines(for: .status(1), wasServing: false).count == 10)
  #expect(excerpt.lines(for: .signal(9), wasServing: true).first == "line 3")
  #expect(excerpt.lines(for: .status(2), wasServing: false) == ["line 1"])
}

@Test func theReasonOfAnExitIsTheWholeFatalError() {
  var excerpt = LogExcerpt()
  #expect(excerpt.reason(for: .status(1), wasServing: false) == "it printed nothing")
  let long = String(repeating: "x", count: 300)
  excerpt.append(#"{"level":"fatal","msg":"no start","error":"\#(long)\u001b"}"#)
  excerpt.append(#"{"level":"info","msg":"closed"}"#)
  #expect(excerpt.reason(for: .status(1), wasServing: false) == "no start: \(long)\\x1b")
}

@Test func changedSettingsAreShownAsTextWithoutSecrets() {
  func member(_ flags: KeyValuePairs<String, String>, line: Int) -> MemberPlan {
    plan("m1", 10, flags: flags.map { MemberFlag(name: $0.key, value: $0.value, line: line) })
  }
  let changes = SettingChange.all(
    from: member(["moved": "1", "gone": "2", "other": "3"], line: 1),
    to: member(["other": "a\nb", "moved": "1", "backup-to": "s3://key:secret@b"], line: 2))
  #expect(
    changes.map(\.description) == [
      "backup-to changes from the default to (hidden)", #"gone changes from "2" to the default"#,
      #"other changes from "3" to "a\nb""#,
    ])
}

@Test func theWebUIIsNamedOnlyWhereItIsServed() {
  let file = cluster([plan("m1", 10)])
  func address(_ program: String, _ environment: String...) -> String? {
    MemberInvocation(
      program: program, arguments: file.arguments(for: file.members[0]), environment: environment
    ).webUI
  }
  #expect(address("bin/apus") == "http://127.0.0.1:10/ui")
  #expect(address("bin/etcd") == nil)
  #expect(address("apus", "ETCD_ENABLE_UI=false") == nil)
  #expect(
    address("apus", "ETCD_LISTEN_CLIENT_HTTP_URLS=http://0.0.0.0:7") == "http://127.0.0.1:7/ui")
}

@Test func processesAreRecognizedByTheirStart() {
  let record = ProcessRecord(members: [
    .init(name: "m1", pid: 12, startTicks: 777)
  ])
  #expect(ProcessRecord(json: record.jsonFile) == record)
  #expect(
    ProcessRecord.advice(record.members)
      == "members of an earlier launcher are still running: m1 (pid 12); stop them with: kill 12")
  #expect(ProcessRecord.advice([]) == nil)
}

@Test func listeningSocketsAreFoundByPort() {
  let table = """
      sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
       0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000  0  0 4711 1
       1: 0100007F:094B 0100007F:1234 01 00000000:00000000 00:00000000 00000000  0  0 4712 1
       2: 0100007F:094C 00000000:0000 0A 00000000:00000000 00:00000000 00000000  0  0 4713 1
    """
  #expect(ProcessTable.listeningInodes(table, port: 2379) == ["4711"])
}

@Test(arguments: [
  ("etcd_server_has_leader 1\netcd_server_is_leader 1\n", MemberRole.leader),
  ("etcd_server_has_leader 1\netcd_server_is_leader 0\n", .follower),
  ("etcd_server_has_leader 0\netcd_server_is_leader 0\n", .leaderless),
  (
    "etcd_server_has_leader 1\netcd_server_is_leader 0\netcd_server_is_learner 1\n", .learner
  ),
])
func metricsTellTheRole(_ body: String, _ role: MemberRole) {
  let plain = "# HELP x\n\(body)"
  #expect(ProbedFigures(metrics: Array(plain.utf8))?.role == role)
}

@Test func otherAnswersTellNoRole() {
  #expect(ProbedFigures(metrics: Array("foo 1\n".utf8))?.role == nil)
  #expect(ProbedFigures(metrics: [])?.role == nil)
}

@Test func metricsTellTheTermAndTheLongestLeaseThatAFaultCanOutlast() {
  let buckets = [(4, 1), (8, 1), (16, 3), (32, 3), (64, 3), (128, 9)].map {
    "etcd_debugging_lease_ttl_total_bucket{le=\"\($0)\"} \($1)\n"
  }
  let plain = "etcd_server_is_leader 0\napus_raft_term 7\n"
  let figures = ProbedFigures(metrics: Array((plain + buckets.joined()).utf8))
  #expect(figures?.term == 7 && figures?.leaseSeconds == 16)
  #expect(ProbedFigures(metrics: Array(plain.utf8))?.leaseSeconds == 0)
}
