import ApusActors
import StoreActor

/// Tells the store what has become of its file, and ends the writer's pauses.
struct MemberBackendHost: BackendHost {
  let writer: Inbox<BackendInput>
  let store: Inbox<StoreInput>
  let loop: EventLoop

  func report(_ report: BackendReport) { store.send(.backend(report)) }

  func send(_ input: BackendInput, after pause: Duration) {
    loop.execute { [loop, writer] in
      LoopTimer(loop: loop) { writer.send(input) }.schedule(after: pause)
    }
  }
}
