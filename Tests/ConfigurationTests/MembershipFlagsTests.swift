import Testing

@testable import ApusConfiguration

@Suite struct MembershipFlagsTests {
  private let auto = ["--membership=auto", "--name=a", "--initial-advertise-peer-urls=http://a:1"]

  @Test(arguments: [
    (["--initial-cluster=a=http://other:1"], "must be written identically"),
    (["--initial-cluster=b=http://a:1"], "must be written identically"),
    (["--initial-cluster=a=http://a:1,b=http://b:1,c=http://b:1"], "duplicate URL"),
    (["--discovery-srv=example.com"], "cannot discover"),
    (["--leaving-members=a"], "at least one must stay"),
    (["--leaving-members=b", "--membership=manual"], "requires --membership=auto"),
  ])
  func refuses(flags: [String], reason: String) throws {
    #expect(try refusal(auto + flags).reason?.firstRange(of: reason) != nil)
  }

  @Test func aNewMemberNeedNotBeListed() throws {
    #expect(try parsed(auto + ["--initial-cluster=b=http://b:1"]).membership == .auto)
  }
}
