import ApusBase
import EtcdAPI

/// The response to an applied entry. Puts and transactions are not encoded yet, so that their
/// responses can go into a batch of replies without an allocation of their own.
public struct AppliedReply: Sendable {
  enum Response {
    case put(PutResult)
    case txn(TxnResult)
    case message(Bytes)
    indirect case failure(EtcdError)
  }

  let id: UInt64
  let encoder: ResponseEncoder
  let response: Response

  public var encoded: StoreReply {
    var replies = StoreReplies()
    encode(into: &replies)
    return replies[0]
  }

  func encode(into replies: inout StoreReplies) {
    switch response {
    case .put(let result): encoder.encode(result, for: id, into: &replies)
    case .txn(let result): encoder.encode(result, for: id, into: &replies)
    case .message(let message): replies.append(message, to: id)
    case .failure(let error): replies.append(StoreReply(id: id, outcome: .failure(error)))
    }
  }
}
