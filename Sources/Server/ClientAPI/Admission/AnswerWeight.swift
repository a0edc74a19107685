import ApusBase
import EtcdAPI
import StoreActor

/// What an answer counts in its connection's ``ServerSettings/readWindow``.
enum AnswerWeight {
  static let value = 1
  static let list = 4

  static func of(_ range: RangeOperation) -> Int { range.rangeEnd.isEmpty ? value : list }

  static func of(_ delete: Etcdserverpb_DeleteRangeRequest) -> Int {
    !delete.prevKv ? 0 : delete.rangeEnd.isEmpty ? value : list
  }

  static func of(_ txn: Txn) -> Int { max(of(txn.success), of(txn.failure)) }

  private static func of(_ operations: [Txn.Operation]) -> Int {
    var sum = 0
    for operation in operations {
      switch operation {
      case .range(let range): sum += of(range)
      case .put(let put): sum += put.prevKv ? value : 0
      case .deleteRange(let delete): sum += of(delete)
      case .txn(let nested): sum += of(nested)
      case .empty: break
      }
    }
    return sum
  }
}
