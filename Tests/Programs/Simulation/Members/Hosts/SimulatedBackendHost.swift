import ApusActors
import StoreActor

/// Joins a simulated member's store and the writer of its file. Pauses take no time.
struct SimulatedBackendHost: BackendHost {
  let writer: Inbox<BackendInput>
  let store: Inbox<StoreInput>
  let outbox: MemberOutbox

  func report(_ report: BackendReport) {
    if case .failed = report { outbox.add(.commitRefused) }
    store.send(.backend(report))
  }

  func send(_ input: BackendInput, after pause: Duration) { writer.send(input) }
}
