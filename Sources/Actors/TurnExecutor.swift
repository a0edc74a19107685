/// An executor that works in turns: an ``EventLoop``, or one that the simulator replays.
public protocol TurnExecutor: ActorExecutor {
  /// Adds a hook that runs at the end of every turn, when the turn's work is done. On the executor only.
  func onTurnEnd(_ hook: @escaping () -> Void)

  /// Runs an errand after this turn's hooks, or hands it over. On the executor only.
  func add(_ errand: any Errand, _ kind: ErrandKind)

  /// What its thread has used in all. On the executor only.
  var processorTime: Duration { get }
}

/// For executors without a thread of their own.
extension TurnExecutor {
  public func add(_ errand: any Errand, _ kind: ErrandKind) { errand.handOver() }

  public var processorTime: Duration { .zero }
}

extension EventLoop: TurnExecutor {}
