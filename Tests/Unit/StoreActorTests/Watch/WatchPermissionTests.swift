import ApusBase
import Testing

@testable import StoreActor

struct WatchPermissionTests {
  private var store = WatchedStore()

  init() {
    store.hub.openStream(id: 1)
    store.hub.create(stream: 1, request: WatchCreate("k"), owner: "alice")
    _ = store.take()
  }

  private mutating func permit(_ mayRead: Bool, at seconds: Int = 0) {
    store.hub.checkPermissions(now: Instant.zero + .seconds(seconds)) { _, _ in mayRead }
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

  @Test mutating func onlyAPermissionThatTheOwnerHasHadCanBeLost() {
    store.hub.closeStream(id: 1)
    store.hub.openStream(id: 1)
    store.hub.create(stream: 1, request: WatchCreate("k"), owner: "host", isAuthEnabled: false)
    _ = store.take()
    store.hub.checkPermissions(now: .zero, isAuthEnabled: false) { _, _ in true }
    permit(false)
    store.writeMany(1, key: "k")
    expect(["events 0 @2: +k/2"])
    permit(true)
    permit(false)
    store.writeMany(1, key: "k")
    expect(["denied 0"], at: 60)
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
