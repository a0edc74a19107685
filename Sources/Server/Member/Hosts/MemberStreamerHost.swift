import ApusBase
import ApusClientAPI
import EtcdAPI
import StoreActor

/// Hands the pieces of snapshots to the client servers.
struct MemberStreamerHost: StreamerHost {
  let servers: ServerInboxes

  func deliver(_ id: UInt64, _ messages: [Bytes], isLast: Bool) {
    servers.send(.chunks(id: id, messages, isLast: isLast))
  }

  func failed(_ id: UInt64, _ error: EtcdError) {
    servers.send(.replies([StoreReply(id: id, outcome: .failure(error))]))
  }
}
