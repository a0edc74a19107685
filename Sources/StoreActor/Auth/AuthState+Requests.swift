public import ApusBase
public import ApusCompatibility
public import EtcdAPI

/// Which rights requests need, in etcd's order of questions.
extension AuthState {
  public func checkRange(
    _ caller: AuthCaller, _ request: RangeOperation
  ) throws(EtcdError) {
    guard isEnabled else { return }
    try check(caller, .read, KeyRange(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd)))
  }

  /// - Parameter lessor: whoever writes a key under a lease may end that lease, and with it all keys
  ///   that hang on it: he must have the right to write those. nil = leases are not looked at.
  public func checkPut(
    _ caller: AuthCaller, key: Bytes, lease: LeaseID, prevKv: Bool, _ lessor: Lessor?,
    rules: Behaviour = .complete
  ) throws(EtcdError) {
    guard isEnabled else { return }
    let key = KeyRange.single(key)
    try check(caller, .write, key)
    try checkLease(caller, .write, lease, lessor, rules: rules)
    if prevKv { try check(caller, .read, key) }
  }

  public func checkDelete(
    _ caller: AuthCaller, _ request: Etcdserverpb_DeleteRangeRequest
  ) throws(EtcdError) {
    guard isEnabled else { return }
    let range = KeyRange(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd))
    try check(caller, .write, range)
    if request.prevKv { try check(caller, .read, range) }
  }

  /// Both branches, whichever is taken.
  public func checkTxn(
    _ caller: AuthCaller, _ request: Txn, _ lessor: Lessor?,
    rules: Behaviour = .complete
  ) throws(EtcdError) {
    guard isEnabled else { return }
    for compare in request.compares { try check(caller, .read, compare.range) }
    for operations in [request.success, request.failure] {
      for operation in operations {
        switch operation {
        case .range(let range): try checkRange(caller, range)
        case .put(let put) where rules.guardsPutsInTxns:
          try checkPut(
            caller, key: put.key, lease: put.lease, prevKv: put.prevKv, lessor, rules: rules)
        case .put(let put): try check(caller, .write, .single(put.key))
        case .deleteRange(let delete): try checkDelete(caller, delete)
        case .txn(let nested):
          if rules.guardsNestedTxns { try checkTxn(caller, nested, lessor, rules: rules) }
        case .empty: break
        }
      }
    }
  }

  /// Whether the caller has the right to all keys that hang on a lease.
  public func checkLease(
    _ caller: AuthCaller, _ access: Access, _ lease: LeaseID, _ lessor: Lessor?,
    rules: Behaviour = .complete
  ) throws(EtcdError) {
    guard isEnabled, lease != 0, !(rules.letsRootEndLeases && isAdmin(caller)),
      let keys = lessor?.sortedKeys(of: lease), let first = keys.first
    else { return }
    // One key decides: the first that the user's permissions miss or, if there is none, any.
    let rights = users[caller.name]?.rights
    let uncovered = (access == .read ? rights?.read : rights?.write)?.firstUncovered(of: keys)
    try check(caller, access, .single(uncovered ?? first))
  }
}
