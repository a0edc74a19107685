// compaction

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum CompactionCommand {
  static let spec = CommandSpec(
    "compaction", "[options] <revision>", "Discards the history before a revision",
    examples: ["compaction 1000", "compaction --current"], group: .keyValue,
    flags: [
      .toggle("current", "discard all history; replaces the revision argument"),
      .toggle("physical", "wait until the compacted revisions have been removed from the store"),
    ], action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let given = try givenRevision(call)
    let session = try await call.connect()
    var request = Etcdserverpb_CompactionRequest()
    request.physical = call.flags.bool("physical")
    do throws(EtcdClientError) {
      if let given {
        request.revision = given
      } else {
        request.revision = try await currentRevision(session)
      }
      let timeout = request.physical ? session.longTimeout : .standard
      _ = try await session.client.compact(request, CallOptions(timeout: timeout))
    } catch {
      // A recovery that is repeated while no write succeeds must get past this step.
      guard given == nil, error.matches(.compacted) else { throw CommandFailure(error) }
      return call.console.print("revision \(request.revision) is already compacted")
    }
    call.console.print("compacted revision \(request.revision)")
  }

  /// Nil with `--current`.
  private static func givenRevision(_ call: Invocation) throws(CommandFailure) -> Int64? {
    if call.flags.bool("current") {
      guard call.positionals.isEmpty else {
        throw .badArguments("give either a revision or --current, not both")
      }
      return nil
    }
    guard call.positionals.count == 1 else {
      throw .badArguments("compaction command needs 1 argument")
    }
    do throws(GoNumberError) {
      return try GoNumber.int64(call.positionals[0], base: 10)
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
  }

  /// Unlike a member's status, a linearizable read is current even at a member that lags.
  private static func currentRevision(_ session: Session) async throws(EtcdClientError) -> Int64 {
    var request = Etcdserverpb_RangeRequest()
    request.key = Data([0])
    return try await session.client.range(request).header.revision
  }
}
