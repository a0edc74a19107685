import ApusBase
import EtcdAPI
import Testing

@testable import StoreActor

struct WatchPermissionTests {
  private var store = WatchedStore()
  private var auth = AuthState()

  init() throws {
    try change { auth, writes in
      for name in ["root", "alice"] as [AuthName] { try auth.addReader(name, &writes) }
      try auth.enable(&writes)
    }
    watch(as: AuthCaller(username: "alice", revision: auth.revision))
  }

  private mutating func watch(as caller: AuthCaller) {
    store.hub.closeStream(id: 1)
    store.hub.openStream(id: 1)
    store.hub.create(stream: 1, request: WatchCreate("k"), owner: WatchOwner(caller, auth))
    _ = store.take()
  }

  private mutating func change(
    at seconds: Int = 0, _ body: (inout AuthState, inout [TableWrite]) throws -> Void
  ) throws {
    var writes: [TableWrite] = []
    try body(&auth, &writes)
    store.hub.checkPermissions(now: Instant.zero + .seconds(seconds), auth)
  }

  private mutating func permit(_ mayRead: Bool, at seconds: Int = 0) {
    try? change(at: seconds) { auth, writes in
      if mayRead {
        try auth.grantRole(.root, toUser: "alice", &writes)
      } else if auth.hasRole(AuthCaller(established: "alice"), .root) {
        try auth.revokeRole(.root, fromUser: "alice", &writes)
      }
    }
  }

  private mutating func changePassword() throws {
    try change { auth, writes in
      try auth.changePassword(of: "alice", to: .init(clear: [2]), hash: { $0 }, &writes)
    }
  }

  private mutating func expect(
    _ expected: [String], at seconds: Int = 0, sourceLocation: SourceLocation = #_sourceLocation
  ) {
    store.hub.cancelSuspended(now: Instant.zero + .seconds(seconds))
    store.catchUpFully()
    let lines = store.take().lines
    #expect(lines == expected, sourceLocation: sourceLocation)
  }

  @Test mutating func aWatcherGetsNothingAndIsCancelledAfterAMinute() {
    permit(false)
    store.writeMany(1, key: "k")
    store.hub.requestProgress(stream: 1)
    permit(false, at: 30)
    expect([], at: 59)
    expect(["denied 0"], at: 60)
    #expect(store.hub.statistics.watchers == 0 && !store.hub.hasUnsynced)
  }

  @Test mutating func eachLossOfThePermissionHasItsOwnMinute() {
    permit(false)
    permit(true, at: 1)
    #expect(!store.hub.hasUnsynced)
    permit(false, at: 50)
    store.writeMany(2, key: "k")
    expect([], at: 100)
    permit(true, at: 100)
    expect(["events 0 @3: +k/2 +k/3"], at: 200)
  }

  @Test(arguments: ["", "host"] as [AuthName])
  mutating func aWatchWithoutALoginEndsWhenAuthenticationIsEnabled(name: AuthName) throws {
    try change { _ = $0.disable(&$1) }
    watch(as: AuthCaller(name: name, revision: 0))
    store.writeMany(1, key: "k")
    try change { try $0.enable(&$1) }
    store.writeMany(1, key: "k")
    expect(["events 0 @2: +k/2", "login ended"])
    #expect(store.hub.statistics.watchers == 0)
  }

  @Test mutating func aCertificateOutlastsEnablingAndAChangeOfPassword() throws {
    try change { _ = $0.disable(&$1) }
    watch(as: AuthCaller(name: "alice", revision: auth.revision, proof: .certificate))
    try change { try $0.enable(&$1) }
    try changePassword()
    store.writeMany(1, key: "k")
    expect(["events 0 @2: +k/2"])
    permit(false)
    expect(["denied 0"], at: 60)
  }

  @Test mutating func aTokensWatchEndsWithItsPassword() throws {
    try changePassword()
    store.writeMany(1, key: "k")
    expect(["login ended"])
  }

  @Test mutating func aDeletedNameThatReturnsIsAnotherUser() throws {
    try change { try $0.deleteUser("alice", &$1) }
    store.writeMany(1, key: "k")
    expect([])
    try change { try $0.addReader("alice", &$1) }
    expect(["login ended"])
  }

  @Test mutating func aQuietWatcherLearnsWhereToResume() throws {
    store.writeMany(3, key: "other")
    store.compact(4)
    try changePassword()
    expect(["progress 0 @4", "login ended"])
  }

  @Test mutating func aParkedWatcherResumesOnce() {
    store.hub.streamBlocked(id: 1)
    store.writeMany(1, key: "k")
    expect([])
    permit(false)
    store.hub.streamReady(id: 1)
    expect([])
    permit(true)
    expect(["events 0 @2: +k/2"])
  }

  @Test mutating func historyThatIsBeingReadIsWithheld() throws {
    store.restore([[WatchedStore.put("k")]])
    let next = store.hub.nextCatchUp()
    let request = try #require(next)
    permit(false)
    store.serve(request, through: request.through)
    expect([])
  }

  @Test mutating func aCompactionIsReportedToASuspendedWatcher() {
    permit(false)
    store.writeMany(3, key: "k")
    store.compact(4)
    expect(["compacted 0 4 while suspended"], at: 60)
  }

  @Test mutating func aWatcherThatHasNotCaughtUpStillCountsAsSuspended() {
    permit(false)
    store.writeMany(3, key: "k")
    permit(true)
    store.compact(4)
    expect(["compacted 0 4 while suspended"])
  }
}

extension AuthState {
  fileprivate mutating func addReader(_ name: AuthName, _ writes: inout [TableWrite]) throws {
    try addUser(name, password: .init(clear: [1]), hash: { $0 }, &writes)
    try grantRole(.root, toUser: name, &writes)
  }
}
