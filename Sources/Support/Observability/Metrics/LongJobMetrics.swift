import ApusBase

/// The phase and progress of each ``LongJob``. etcd has no such series.
enum LongJobMetrics {
  static func register(in registry: MetricsRegistry) {
    let labels = ["kind", "phase", "peer"]
    registry.computed(
      "apus_long_jobs", "Running jobs whose duration grows with the store.", kind: .gauge
    ) { Double(LongJob.running.count) }
    registry.computedGauges(
      "apus_long_job_seconds", "How long a running job has taken so far.", labels: labels
    ) { series { Instant.now.seconds(since: $0.began) } }
    registry.computedGauges(
      "apus_long_job_progress_ratio",
      "How much of a running job's phase is done, from 0 to 1. Absent if the total is unknown.",
      labels: labels
    ) { series { $0.fraction } }
  }

  /// Among jobs with equal labels, the oldest one is shown.
  private static func series(_ value: (LongJob.Reading) -> Double?) -> [[String]: Double] {
    var series: [[String]: Double] = [:]
    for job in LongJob.running.reversed() {
      series[[job.kind.rawValue, job.phase.text, job.peer?.hex ?? ""]] = value(job)
    }
    return series
  }
}
