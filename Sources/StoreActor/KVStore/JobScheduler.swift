import ApusActors

/// Long work that the store does in slices, between batches of inputs.
protocol StoreJob: AnyObject {
  /// Whether ``step()`` would make progress now.
  var hasWork: Bool { get }
  /// Does one slice of work, or several to keep up with the writes. `Limits` has their sizes.
  func step()
}

/// Gives each job one step per round.
///
/// The next round queues up behind the inputs that have arrived meanwhile. Jobs therefore yield to
/// requests that are waiting, and never sleep in case one comes.
final class JobScheduler {
  private let jobs: [any StoreJob]
  private let inbox: Inbox<StoreInput>
  private var isRoundQueued = false
  private var isStopped = false

  init(_ jobs: [any StoreJob], inbox: Inbox<StoreInput>) {
    self.jobs = jobs
    self.inbox = inbox
  }

  func run() {
    isRoundQueued = false
    guard !isStopped else { return }
    for job in jobs { job.step() }
  }

  func finishBatch() {
    guard !isRoundQueued, !isStopped, jobs.contains(where: { $0.hasWork }) else { return }
    isRoundQueued = true
    inbox.send(.work)
  }

  /// The process is about to end.
  func stop() { isStopped = true }
}
