import ApusActors
import ApusBase
import ApusClientAPI
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// Proposes the compactor's compactions through the client server, like those of an operator.
struct MemberCompactorHost: CompactorHost {
  let compactor: Inbox<CompactorInput>
  let servers: ServerInboxes
  /// `periodic` or `revision`, for log lines.
  let mode: String
  let metrics: MemberMetrics
  let log: EtcdLogger

  func compact(_ revision: Int64, _ shortage: StoreSpace?) {
    var request = ProtobufWriter()
    request.field(1, signed: revision)
    let kind = shortage == nil ? mode : "space"
    if shortage != nil { metrics.space.compactions.increment() }
    log.info(
      "starting auto \(kind) compaction", ("revision", revision),
      ("used-bytes", shortage?.usedBytes), ("quota-size-bytes", shortage?.quotaBytes))
    servers.send(
      .propose(.compaction, request.bytes) { [compactor, log] outcome in
        switch outcome {
        case .message:
          log.info("completed auto \(kind) compaction", ("revision", revision))
          compactor.send(.finished(true))
        case .failure(.compacted): compactor.send(.finished(true))
        case .failure(let error):
          log.warn(
            "failed auto \(kind) compaction", ("revision", revision), ("error", error.message))
          compactor.send(.finished(false))
        }
      })
  }
}
