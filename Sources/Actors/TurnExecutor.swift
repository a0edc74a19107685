/// An executor that works in iterations (turns): an ``EventLoop``, or the simulator's equivalent.
public protocol TurnExecutor: ActorExecutor {
  /// Adds a hook that runs after the work of every iteration. Call on the executor only.
  func onTurnEnd(_ hook: @escaping () -> Void)

  /// The total CPU time of the executor's thread. Read on the executor only.
  var processorTime: Duration { get }
}

/// For executors without a thread of their own.
extension TurnExecutor {
  public var processorTime: Duration { .zero }
}

extension EventLoop: TurnExecutor {}
