import ApusBase
import EtcdAPI
import Testing

@testable import StoreActor

/// Which changes end a signed token. Ann's is from just after her addition.
@Suite struct RevocationTests {
  private var auth: StoredAuth
  private let ann: AuthCaller

  init() throws {
    auth = try StoredAuth.enabled()
    try auth.addUser("ann")
    ann = auth.caller("ann")
  }

  private func isRevoked(_ caller: AuthCaller) -> Bool {
    auth.state.hasRevoked(tokenOf: caller, passwordID: nil)
  }

  private func isRenewed(_ caller: AuthCaller) -> Bool { auth.state.renewed(caller) != caller }

  @Test mutating func aChangeOfAnotherUserDoesNot() throws {
    try auth.addUser("bob")
    #expect(!isRevoked(ann) && isRenewed(ann) && !auth.state.hasDeleted(ann))
  }

  @Test mutating func aNewPasswordDoes() throws {
    try auth.change { (state, writes) throws(EtcdError) in
      let password = RequestedPassword(clear: [2], hashed: [])
      try state.changePassword(of: "ann", to: password, hash: { $0 }, &writes)
    }
    #expect(isRevoked(ann) && !isRenewed(ann) && !isRevoked(auth.caller("ann")))
  }

  @Test mutating func aDeletionDoesEvenIfTheNameReturns() throws {
    try auth.deleteUser("ann")
    #expect(isRevoked(ann) && auth.state.hasDeleted(ann))
    try auth.addUser("ann")
    #expect(isRevoked(ann) && auth.state.hasDeleted(ann))
  }

  /// The member may have yet to apply the addition of that user.
  @Test(arguments: [0, 1] as [UInt64]) func aTokenThatIsNotOlderThanTheUsersIsNeverRevoked(
    lead: UInt64
  ) {
    #expect(!isRevoked(AuthCaller(username: "bob", revision: auth.state.revision + lead)))
  }

  @Test mutating func afterARestartTheSaltDecidesAboutOlderTokens() throws {
    try auth.addUser("bob")
    auth.state = try auth.reloaded()
    let sinceTheStart = auth.caller("ann")
    try auth.addUser("cy")
    let state = auth.state
    #expect(!state.hasRevoked(tokenOf: ann, passwordID: state.passwordID(of: "ann")))
    #expect(state.hasRevoked(tokenOf: ann, passwordID: "another"))
    #expect(!state.hasRevoked(tokenOf: sinceTheStart, passwordID: "another"))
    #expect(!isRenewed(ann) && isRenewed(sinceTheStart))
  }

  @Test func anAnonymousCallerIsNeverRenewed() throws {
    let state = try auth.reloaded()
    let nobody = AuthCaller(username: "ann", revision: 0)
    #expect(state.renewed(nobody) == nobody)
  }
}
