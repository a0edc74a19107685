/// Operations applied, for the metrics. Those of transactions count one by one.
public struct ApplyCounts: Sendable {
  public var ranges: UInt64 = 0
  public var puts: UInt64 = 0
  /// The total size of the keys and values that were put.
  public var putBytes = 0
  public var deletes: UInt64 = 0
  /// Transactions of more than one operation.
  public var txns: UInt64 = 0
  public var revokes: UInt64 = 0
  /// Renewed by this member as leader.
  public var renewals: UInt64 = 0
  /// Seconds to live of the leases that were granted.
  public var grantedTTLs: [Int64] = []

  mutating func count(_ put: PutFields) {
    puts += 1
    putBytes += put.key.count + put.value.count
  }

  /// Counts the operations that a transaction has executed.
  mutating func count(_ path: TxnPath) {
    let before = ranges + puts + deletes
    for operation in path.operations {
      switch operation {
      case .range: ranges += 1
      case .put(let put): count(put.fields)
      case .deleteRange: deletes += 1
      case .txn, .empty: break
      }
    }
    if ranges + puts + deletes - before > 1 { txns += 1 }
  }
}
