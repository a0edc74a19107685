/// An executor that works in turns: an ``EventLoop``, or one that the simulator replays.
public protocol TurnExecutor: ActorExecutor {
  /// Adds a hook that runs at the end of every turn, when the turn's work is done. On the executor only.
  func onTurnEnd(_ hook: @escaping () -> Void)

  /// What its thread has used in all. On the executor only.
  var processorTime: Duration { get }
}

/// For executors without a thread of their own.
extension TurnExecutor {
  public var processorTime: Duration { .zero }
}

extension EventLoop: TurnExecutor {}
