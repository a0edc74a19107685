import ApusBase
public import ApusStorage
public import RaftActor

extension LostValues {
  /// Takes the lost values that `entry` contains. `commit()` stores them.
  public mutating func take(_ entry: Entry) {
    guard entry.kind == .normal, case .request(let envelope)? = try? EntryPayload(entry.data) else {
      return
    }
    let (data, payload) = (entry.data, envelope.payload)
    var operations: [Txn.Operation] = []
    if envelope.kind == .put, let put = try? PutOperation(decoding: data, at: payload) {
      operations = [.put(put)]
    } else if envelope.kind == .txn,
      let txn = try? Txn(decoding: data, at: payload, levels: Txn.levelsMax)
    {
      operations = [.txn(txn)]
    }
    while let operation = operations.popLast() {
      if case .put(let put) = operation { take(key: put.key, value: put.value) }
      if case .txn(let txn) = operation { operations += txn.success + txn.failure }
    }
  }
}
