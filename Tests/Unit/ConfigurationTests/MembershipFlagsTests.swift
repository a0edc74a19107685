import Testing

@testable import ApusConfiguration

@Suite struct MembershipFlagsTests {
  private let auto = ["--membership=auto", "--name=a", "--initial-advertise-peer-urls=http://a:1"]

  @Test(arguments: [
    (["--initial-cluster=a=http://other:1"], "must be written identically"),
    (["--initial-cluster=b=http://a:1"], "must be written identically"),
    (["--initial-cluster=a=http://a:1,b=http://b:1,c=http://b:1"], "duplicate URL"),
    (["--discovery-srv=example.com"], "cannot discover"),
    (["--discovery-endpoints=r:1", "--discovery-token=t"], "cannot discover"),
    (["--leaving-members=a"], "at least one must stay"),
    (["--leaving-members=b", "--membership=manual"], "requires --membership=auto"),
  ])
  func refuses(flags: [String], reason: String) throws {
    #expect(try refusal(auto + flags).reason?.firstRange(of: reason) != nil)
  }

  @Test func aServingLearnerIsPermanent() throws {
    #expect(try parsed(["--serving-learner"]).isPermanentLearner)
    #expect(try !parsed(["--permanent-learner"]).servesAsLearner)
  }

  @Test(arguments: [
    (["--discovery-user=ann:a:b"], ["ann", "a:b"]),
    (["--discovery-user=a:n", "--discovery-password=pw"], ["a:n", "pw"]),
    (["--discovery-user=ann"], []), (["--discovery-password=pw"], []),
  ])
  func readsTheLoginAtARegistry(flags: [String], expected: [String]) throws {
    let configuration = try parsed(["--discovery-endpoints=r:1", "--discovery-token=t"] + flags)
    let login = configuration.registry?.login
    #expect([login?.user, login?.password].compactMap { $0 } == expected)
    #expect(configuration.initialClusterToken == "t")
  }

  @Test func aNewMemberNeedNotBeListed() throws {
    #expect(try parsed(auto + ["--initial-cluster=b=http://b:1"]).membership == .auto)
  }
}
