// defrag

import ApusBase
import ApusCommandKit
import EtcdClient

enum DefragCommand {
  static let spec = CommandSpec(
    "defrag", "", "Returns the free space in members' stores to the file system",
    examples: ["defrag --cluster"],
    group: .cluster,
    flags: [.toggle("cluster", "contact every member, not only those in --endpoints")],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let session = try await call.connect(trimsEndpoints: call.flags.bool("cluster"))
    var hasFailed = false
    for endpoint in try await EndpointCommand.endpoints(call, session) {
      let start = ContinuousClock.now
      do throws(EtcdClientError) {
        _ = try await session.client.defragment(endpoint: endpoint, timeout: session.longTimeout)
        call.console.print(
          "Finished defragmenting etcd member[\(endpoint)]. took \(elapsed(since: start))")
      } catch {
        hasFailed = true
        call.console.printError(
          "Failed to defragment etcd member[\(endpoint)]. took \(elapsed(since: start)). (\(error))"
        )
      }
    }
    if hasFailed { throw CommandFailure(CommandFailure.Code.error, nil) }
  }

  private static func elapsed(since start: ContinuousClock.Instant) -> String {
    GoDuration.format(ContinuousClock.now - start)
  }
}
