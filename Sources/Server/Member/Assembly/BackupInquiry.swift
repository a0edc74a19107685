import ApusActors
import ApusAutopilot
import ApusBackup
import ApusBase
import ApusObservability
import Synchronization

/// Finds out whether the backup target holds the cluster that a process is about to found.
///
/// It lists the target on a thread of its own, so that a hung target does not keep the process from
/// joining a cluster.
final class BackupInquiry: Sendable {
  /// Both the delay before a retry, and the time after which a missing response is logged.
  private static let timeout = Duration.seconds(3)

  private enum State {
    case idle
    case asking(since: Instant)
    case failed(at: Instant)
    case answered(Obstacle?)
  }

  private let target: any BackupTarget
  private let token: String
  private let log: EtcdLogger
  private let state = Mutex(State.idle)
  /// Each reason is logged once.
  private let lastFailure = Mutex<String?>(nil)

  init(_ target: any BackupTarget, token: String, log: EtcdLogger) {
    self.target = target
    self.token = token
    self.log = log
  }

  /// See ``StartPlanner/BackupCheck``.
  func obstacle(toFounding cluster: ClusterID?, at peerURLs: [String]) -> Obstacle? {
    switch state.withLock({ $0 }) {
    case .answered(let obstacle): return obstacle
    case .idle: ask(cluster, peerURLs)
    case .failed(let time): if Instant.now - time > Self.timeout { ask(cluster, peerURLs) }
    case .asking(let time):
      if Instant.now - time > Self.timeout { report("it has not responded yet") }
    }
    return lastFailure.withLock { $0 == nil } ? .founders : .backupTarget
  }

  private func ask(_ cluster: ClusterID?, _ peerURLs: [String]) {
    let origin = Origin(token: token, peerURLs: peerURLs)
    state.withLock { $0 = .asking(since: .now) }
    do {
      try detachThread(name: "apus-backup-io") { [self] in
        do { answer(try origin.history(orOf: cluster, in: target)) } catch { fail(error) }
      }
    } catch {
      fail(error)
    }
  }

  private func answer(_ history: HistoryID?) {
    if let history {
      log.info(
        "the backup target has a history for this token and these peer URLs",
        ("target", target.description), ("history", history.fullName))
    }
    state.withLock { $0 = .answered(history == nil ? nil : .backupHistory) }
  }

  private func fail(_ error: any Error) {
    report("\(error)")
    state.withLock { $0 = .failed(at: .now) }
  }

  private func report(_ failure: String) {
    guard lastFailure.withLock({ exchange(&$0, with: failure) }) != failure else { return }
    log.warn(
      "cannot list the backup target", ("target", target.description), ("error", failure),
      ("explanation", Obstacle.backupTarget.explanation))
  }
}
