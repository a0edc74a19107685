import ApusConfiguration
import Testing

@testable import ApusBootstrap

@Suite struct RegistrationsTests {
  /// The keys are in the order of the values, and the last one was created first.
  private func registered(size: String?, _ values: String...) throws -> Registrations {
    try Registrations(
      RegistryKeys(token: "t"), size: size,
      entries: values.enumerated().map {
        .init(key: "key\($0)", value: $1, createRevision: Int64(100 - $0))
      })
  }

  private func refusal(_ body: () throws -> Any) -> String {
    #expect(throws: ConfigurationError.self) { try body() }?.description ?? ""
  }

  @Test func theKeysAreThoseOfEtcd() {
    let keys = RegistryKeys(token: "/team//blue/")
    #expect(keys.size == "/_etcd/registry/team/blue/_config/size")
    #expect(keys.member(0xab) == "/_etcd/registry/team/blue/members/ab")
  }

  @Test func theEarliestPairsAreTheFounders() throws {
    let found = try registered(
      size: "2", "c=http://c:1", "b=http://b:1,b=http://b:2\n", "note", " a=http://a:1")
    #expect(found.isComplete && !found.hasFounder(at: "key0"))
    #expect(try found.members().map { "\($0.name) \($0.peerURLs.count)" } == ["a 1", "b 2"])
    #expect(try !registered(size: "2", "a=http://a:1", "note").isComplete)
  }

  @Test(arguments: [nil, "", "0", "-1", "three", "3\n", "99999999999999999999"])
  func theSizeMustBeAPositiveNumber(size: String?) {
    let words = size == nil ? "size key not found" : "size key is bad"
    #expect(refusal { try registered(size: size) }.hasPrefix("discovery: \(words)"))
  }

  @Test func aDeletedSizeIsNoReasonToFoundAgain() {
    #expect(refusal { try registered(size: nil, "a=http://h:1") }.contains("do not found it again"))
    #expect(!refusal { try registered(size: nil) }.contains("do not found it again"))
  }

  @Test func foundersNeedValidURLsAndTheirOwnNames() {
    #expect(refusal { try registered(size: "1", "a=b").members() }.contains("invalid peer URL"))
    #expect(
      refusal { try registered(size: "2", "a=http://a:1", "a=http://b:1").members() }
        .contains("two founders have the name a"))
  }
}
