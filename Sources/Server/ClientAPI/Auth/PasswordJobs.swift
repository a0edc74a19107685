import ApusBase
import EtcdAPI

/// Queues the hashing of passwords and the signing of tokens for the worker threads.
final class PasswordJobs {
  /// A password that is being compared.
  private struct Check: Hashable {
    let password: String
    let hash: Bytes
  }

  private let pipeline: RequestPipeline
  private let workers: PasswordWorkers
  private let results: WorkerResults
  private var queue: PasswordQueue<PasswordJob>
  private var steps: [UInt64: (PasswordResult) -> Void] = [:]
  private var checks: [Check: [(Bool) -> Void]] = [:]

  init(_ pipeline: RequestPipeline, workers: PasswordWorkers, results: WorkerResults) {
    self.pipeline = pipeline
    self.workers = workers
    self.results = results
    queue = PasswordQueue(workers: workers.count, limit: PasswordWorkers.queueLimit)
  }

  /// Runs a job on a worker, and then `step` on the server's thread.
  func run(
    _ job: PasswordJob, then step: @escaping (PasswordResult) -> Void
  ) throws(EtcdError) {
    let id = pipeline.member.ids.next()
    guard queue.add(id, job, isUrgent: job.isUrgent) else { throw .tooManyRequests }
    steps[id] = step
    startJobs()
  }

  /// Clients of one service log in together with one password: it is checked once for all that wait.
  func verify(
    _ password: String, _ hash: Bytes, then step: @escaping (Bool) -> Void
  ) throws(EtcdError) {
    let check = Check(password: password, hash: hash)
    guard checks[check] == nil else {
      checks[check]?.append(step)
      return
    }
    try run(.verify(password: password, hash: hash)) { result in
      let waiting = self.checks.removeValue(forKey: check) ?? []
      guard case .verified(let isRight) = result else { return }
      for step in waiting { step(isRight) }
    }
    checks[check] = [step]
  }

  private func startJobs() {
    while let (worker, id, job) = queue.next() {
      workers.run(job, on: worker, results.completion { self.finished(id, by: worker, $0) })
    }
  }

  private func finished(_ id: UInt64, by worker: Int, _ result: PasswordResult) {
    queue.finished(worker: worker)
    startJobs()
    steps.removeValue(forKey: id)?(result)
  }
}
