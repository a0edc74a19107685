/// An actor that runs on an executor chosen by its owner, and handles the messages of its inbox one
/// at a time.
///
/// Actors on the request path do not use this protocol, because they process whole batches.
public protocol InboxActor: Actor {
  associatedtype Input: Sendable

  nonisolated var executor: any ActorExecutor { get }
  nonisolated var inbox: Inbox<Input> { get }

  func handle(_ input: Input)
}

extension InboxActor {
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  /// Starts handling messages, including those that were sent earlier.
  public nonisolated func start() {
    inbox.connect(to: executor) { [weak self] batch in
      self?.assumeIsolated { actor in
        for input in batch { actor.handle(input) }
      }
    }
  }
}
