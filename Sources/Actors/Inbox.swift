// The one way in which actors talk to each other: an ordered, bounded queue that is drained in batches.

import ApusBase
import Synchronization

/// A bounded first-in, first-out queue of messages for one actor.
///
/// Any thread may send. The first message after a drain schedules the next drain on the receiver's
/// executor, which then hands over everything that has arrived since, in one call:
///
///     inbox.connect(to: node, on: loop) { $0.receive(&$1) }
///
/// Two buffers are swapped and reused, so a steady flow of messages allocates nothing here.
///
/// No message is ever dropped, because a lost one could be a committed entry. Senders that act for clients apply
/// backpressure long before the limit (``isBacklogged``). If the limit is reached all the same, the process stops.
public final class Inbox<Message: Sendable>: InboxDrain, Sendable {
  /// Receives a batch on the executor. What it leaves in the batch is discarded.
  public typealias Handler = @Sendable (inout ContiguousArray<Message>) -> Void

  /// A class, because a closure that leaves a generic function, such as `withLock`, is wrapped in a
  /// newly allocated one.
  private final class Receiver: Sendable {
    let executor: any ActorExecutor
    let handler: Handler

    init(executor: any ActorExecutor, handler: @escaping Handler) {
      self.executor = executor
      self.handler = handler
    }
  }

  private struct State {
    var pending: ContiguousArray<Message> = []
    var spare: ContiguousArray<Message> = []
    var receiver: Receiver?
    var drainDue = false

    /// Marks a drain as due; returns where to schedule it if it was not due already.
    mutating func claimDrain() -> (any ActorExecutor)? {
      guard !drainDue, let receiver else { return nil }
      drainDue = true
      return receiver.executor
    }
  }

  public let name: String
  /// The most messages that may wait; those being handled no longer count.
  public let limit: Int
  /// Calls ``deliverWaiting()``, specialized for `Message` where the inbox was created. Executors
  /// call ``drain()`` through a protocol, which would otherwise run unspecialized generic code.
  private let body: @Sendable (Inbox<Message>) -> Void
  private let state = Mutex(State())

  public init(name: String, limit: Int = 1 << 20) {
    precondition(limit > 0, "inbox \(name) needs room for a message")
    self.name = name
    self.limit = limit
    body = { inbox in inbox.deliverWaiting() }
  }

  /// Messages that wait for the next drain. Any thread.
  public var count: Int { state.withLock { $0.pending.count } }

  /// Whether new work should be refused, so that the rest of the inbox remains for work that is under way. Any thread.
  public var isBacklogged: Bool { count > limit / 8 }

  /// Sets the receiver, once. Messages sent before are delivered in the first batch.
  ///
  /// - Parameter handler: called on `executor`, never twice at a time.
  public func connect(to executor: any ActorExecutor, handler: @escaping Handler) {
    let due = state.withLock { state in
      precondition(state.receiver == nil, "inbox \(name) is already connected")
      state.receiver = Receiver(executor: executor, handler: handler)
      return state.pending.isEmpty ? nil : state.claimDrain()
    }
    due?.schedule(self)
  }

  /// Makes `actor` the receiver, without retaining it.
  ///
  /// This does what `assumeIsolated` does (the standard library's ExecutorAssertions.swift), but
  /// checks the executor only once, which saves three checks and three allocations for each batch.
  @inlinable
  public func connect<Target: Actor>(
    to actor: Target, on executor: any ActorExecutor,
    handler: @escaping @Sendable (isolated Target, inout ContiguousArray<Message>) -> Void
  ) {
    executor.execute { [weak actor] in actor?.preconditionIsolated() }
    typealias Unchecked = @Sendable (Target, inout ContiguousArray<Message>) -> Void
    let handle = unsafeBitCast(handler, to: Unchecked.self)
    connect(to: executor) { [weak actor] batch in
      if let actor { handle(actor, &batch) }
    }
  }

  /// Appends one message. Any thread.
  public func send(_ message: consuming Message) {
    // A closure can move a value only out of a variable.
    var unsent = Optional(consume message)
    let due = state.withLock { state in
      if state.pending.count >= limit { overflow() }
      if let message = unsent.take() { state.pending.append(message) }
      return state.claimDrain()
    }
    due?.schedule(self)
  }

  /// Appends all messages, next to each other. Any thread.
  public func send(contentsOf messages: some Collection<Message>) {
    guard !messages.isEmpty else { return }
    let due = state.withLock { state in
      if messages.count > limit - state.pending.count { overflow() }
      state.pending.append(contentsOf: messages)
      return state.claimDrain()
    }
    due?.schedule(self)
  }

  private func overflow() -> Never {
    fatalError(
      "the actor \"\(name)\" has \(limit) unhandled messages, so the process stops rather than lose "
        + "one. Check whether the disk hangs, then start it again")
  }

  /// Hands everything that waits to the handler. Called by the executor.
  public func drain() { body(self) }

  private func deliverWaiting() {
    var batch = ContiguousArray<Message>()
    let receiver = state.withLock { state in
      state.drainDue = false
      swap(&batch, &state.pending)
      swap(&state.pending, &state.spare)
      return state.receiver
    }
    guard let receiver, !batch.isEmpty else { return }
    let used = batch.count
    receiver.handler(&batch)
    // Free a buffer that grew during a burst once the batches are small again.
    let oversized = batch.capacity > 4096 && used < batch.capacity / 16
    if oversized { return }
    batch.removeOneByOne()
    state.withLock { state in swap(&state.spare, &batch) }
  }
}
