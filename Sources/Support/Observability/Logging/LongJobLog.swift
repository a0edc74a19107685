import ApusActors
public import ApusBase

/// Writes the progress of each ``LongJob`` to the server log.
public enum LongJobLog {
  private static let interval: Duration = .seconds(10)
  /// A younger job is left out, so that short ones are never logged.
  private static let ageMin: Duration = .seconds(5)

  /// Reports until the process ends. It takes a thread, because a start has no event loop yet.
  public static func start(_ log: EtcdLogger) throws(SystemCallError) {
    try ThreadExecutor(name: "apus-progress").execute {
      while true {
        blockThread(for: interval)
        write(LongJob.running, at: .now, to: log)
      }
    }
  }

  static func write(_ jobs: [LongJob.Reading], at now: Instant, to log: EtcdLogger) {
    for job in jobs where now - job.began >= ageMin {
      let done: Int? = job.done > 0 ? job.done : nil
      let total: Int? = job.total > 0 ? job.total : nil
      let percent: Int? = job.fraction.map { Int(saturating: $0 * 100) }
      let peer: String? = job.peer?.hex
      log.info(
        job.phase.text, ("job", job.kind.rawValue), ("remote-peer-id", peer),
        ("\(job.phase.verb)-\(job.phase.unit)", done), ("total-\(job.phase.unit)", total),
        ("percent", percent), ("elapsed", now - job.began))
    }
  }
}
