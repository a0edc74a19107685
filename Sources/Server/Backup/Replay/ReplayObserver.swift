/// Receives the progress of a replay, on the thread that runs it.
public protocol ReplayObserver {
  /// Ends the previous stage and begins one with `total` units of work.
  func begin(_ stage: String, total: Int)
  func advance(_ amount: Int)
  /// Reports a problem that the replay works around.
  func warn(_ problem: String)
}
