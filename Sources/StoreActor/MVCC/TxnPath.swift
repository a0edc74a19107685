/// The branches that a transaction and its nested transactions take.
struct TxnPath {
  let succeeded: Bool
  let branch: [Txn.Operation]
  /// One for each transaction in `branch`, in order.
  var nested: [TxnPath] = []

  /// The ranges, puts and deletions of all levels, in the order in which they run.
  var operations: [Txn.Operation] {
    guard !nested.isEmpty else { return branch }
    var operations: [Txn.Operation] = []
    appendOperations(to: &operations)
    return operations
  }

  private func appendOperations(to operations: inout [Txn.Operation]) {
    var nested = nested.makeIterator()
    for operation in branch {
      if case .txn = operation {
        nested.next()?.appendOperations(to: &operations)
      } else {
        operations.append(operation)
      }
    }
  }
}
