// A service that runs as several copies, of which one at a time runs a job.
//
//   launcher run -- swift run
//
// The keys `scheduler/settings/job/task` and `.../target` describe the job, and may change at any
// time. To export the spans, bootstrap a tracer with `InstrumentationSystem` first.

import Configuration
import EtcdClient
import Foundation
import Hummingbird
import Logging
import ServiceLifecycle

@main
struct Scheduler {
  static func main() async {
    do { try await serve() } catch {
      Logger(label: "scheduler").critical("\(error)")
      exit(1)
    }
  }

  static func serve() async throws {
    let environment = ConfigReader(provider: EnvironmentVariablesProvider())
    let endpoints = try environment.requiredStringArray(forKey: "etcdctl.endpoints")
    let host = environment.string(forKey: "http.host", default: "127.0.0.1")
    let port = environment.int(forKey: "http.port", default: 8080)
    let ttl = Duration.seconds(environment.int(forKey: "lease.seconds", default: 10))
    let address = "\(host):\(port)"
    let logger = Logger(label: address)
    var configuration = EtcdClient.Configuration()
    configuration.logger = logger
    let client = try EtcdClient(endpoints: endpoints, configuration: configuration).with(
      namespace: "scheduler/")

    let provider = try await EtcdProvider(client: client, prefix: "settings/")
    let settings = ConfigReader(provider: provider)
    let registration = EtcdClient.LeaseService(client: client, ttl: ttl) { lease in
      try await client.put("copies/\(address)", address, lease: lease)
    }
    let election = EtcdClient.ElectionService(
      client: client, election: "leader", candidate: address, ttl: ttl
    ) { leadership in
      try await runJobs(client, leadership, settings, logger)
    }
    let changeLog = ClosureService { try await logChanges(of: settings, to: logger) }

    // The services stop in reverse order, so the client outlives all that use it.
    let application = Application(
      router: routes(client, settings), configuration: .init(address: .hostname(host, port: port)),
      services: [client, provider, changeLog, registration, election], logger: logger)
    try await application.runService()
  }

  static func routes(_ client: EtcdClient, _ settings: ConfigReader) -> Router<BasicRequestContext>
  {
    let router = Router()
    router.add(middleware: TracingMiddleware())
    router.get("job") { _, _ in Job(settings.snapshot()).description }
    // The span of this read is a child of the request's span, and the parent of the member's.
    router.get("copies") { _, _ in try await client.get(.prefix("copies/")).map(\.value.string) }
    return router
  }

  /// Cancellation ends this before another copy can lead, unless this process is paused.
  static func runJobs(
    _ client: EtcdClient, _ leadership: EtcdClient.HeldKey, _ settings: ConfigReader,
    _ logger: Logger
  ) async throws {
    logger.info("began to lead")
    defer { logger.info("ceased to lead") }
    while true {
      let job = Job(settings.snapshot())
      // The condition stops a process that was paused for longer than its lease.
      let run = try await client.commit(
        .if(leadership.isHeld).then(.put("last-run", job.description)))
      guard run.succeeded else { throw CancellationError() }
      try await Task.sleep(for: .seconds(settings.int(forKey: "pause.seconds", default: 1)))
    }
  }

  static func logChanges(of settings: ConfigReader, to logger: Logger) async throws {
    try await settings.watchSnapshot { snapshots in
      for await snapshot in snapshots.cancelOnGracefulShutdown() {
        logger.info("the job is \(Job(snapshot))")
      }
    }
  }
}

/// Its settings belong together, so they come from one snapshot.
struct Job: CustomStringConvertible {
  let task: String
  let target: String

  init(_ settings: ConfigSnapshotReader) {
    task = settings.string(forKey: "job.task", default: "back up")
    target = settings.string(forKey: "job.target", default: "everything")
  }

  var description: String { "\(task) \(target)" }
}
