import ApusBase
import ApusUsage
import Testing

@testable import StoreActor

struct TenantLeasesTests {
  @Test(arguments: 0..<30)
  func theListAndTheGrantsAgreeOnWhoIsATenant(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let words = ["a", "aa", "ab", "aba", "b", "ba", "c", "d"]
    func pick(_ count: Int) -> [String] { words.shuffled(using: &random).prefix(count).sorted() }
    var (auth, owners) = (StoredAuth(), LeaseOwners())
    for role in words {
      let ends = pick(2)
      try auth.addRole(role)
      try auth.permit(role, role == "d" ? .read : .write, ends[0], role < "b" ? "" : ends[1])
    }
    for (number, user) in words.enumerated() {
      try auth.addUser(user)
      for role in pick(2) + (number == 0 ? ["root"] : []) { try auth.grant(role, to: user) }
      for _ in 0..<1 << number { _ = owners.add(Bytes(user.utf8)) }
    }
    auth.state.isEnabled = true
    let limits = try #require(QuotaLimits(value: ArraySlice(#"{"leases":5}"#.utf8)))
    let table = QuotaTable(
      pick(5).map {
        QuotaAccount(
          prefix: Bytes($0.utf8), QuotaBalance(limits: limits, keys: 0, bytes: 0, now: .zero))
      })
    for (account, count) in zip(table.accounts, owners.counts(under: table, auth.state)) {
      let claiming = words.map { Bytes($0.utf8) }.filter { user in
        table.claims(ofLeaseFor: AuthName(user), auth.state).contains { $0.account === account }
      }
      #expect(Set(claiming) == Set(auth.state.tenants(of: account.prefix)))
      #expect(count == claiming.reduce(0) { $0 + owners.count(of: $1) })
    }
  }
}
