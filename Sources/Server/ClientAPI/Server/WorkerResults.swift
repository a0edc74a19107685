import ApusActors
import ApusBase
import Synchronization

/// Brings the results of worker threads back to the server's thread.
final class WorkerResults {
  private let member: MemberView
  private let inbox: Inbox<ServerInput>
  /// The steps stay here, because what they capture must not be released on another thread.
  private var steps: [UInt64: () -> Void] = [:]

  init(_ member: MemberView, inbox: Inbox<ServerInput>) {
    self.member = member
    self.inbox = inbox
  }

  /// Returns a function that one worker must call once. `step` then gets its argument.
  func completion<Value: Sendable>(_ step: @escaping (Value) -> Void) -> @Sendable (Value) -> Void {
    let id = member.ids.next()
    let result = Slot<Value>()
    steps[id] = { result.value.withLock { $0.take() }.map(step) }
    return { [inbox] value in
      result.value.withLock { $0 = value }
      inbox.send(.workerFinished(id: id))
    }
  }

  func finished(_ id: UInt64) { steps.removeValue(forKey: id)?() }
}

private final class Slot<Value: Sendable>: Sendable {
  let value = Mutex<Value?>(nil)
}
