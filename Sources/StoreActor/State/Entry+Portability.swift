import ApusBase
public import RaftActor

extension Entry {
  /// Whether a member that joins later can apply this entry as the present members did.
  ///
  /// etcd 3.7 panics on the v2 requests with which 3.4 and 3.5 publish their members (`Apply` in
  /// server/etcdserver/apply/apply.go). Every release judges a new learner by its own limit, which
  /// is 1 by default, and so does Apus if the entry states none.
  /// Before a downgrade, the log sets a cluster version at which the older release panics.
  public var isPortable: Bool {
    guard kind == .normal else {
      guard let change = try? ConfChange(decoding: data), change.kind == .addLearnerNode else {
        return true
      }
      return (try? MemberContext(decoding: change.context))?.learnerLimit == 1
    }
    // Fields are written in ascending order. A v2 request begins with field 1 or 2, and a downgrade
    // with a tag of two bytes, so the requests for keys and leases need not be parsed.
    guard let tag = data.first, !(3...15).contains(tag >> 3) else { return true }
    switch try? EntryPayload(data) {
    case .legacy: return false
    case .request(let request): return request.kind != .downgradeInfoSet
    case .empty, nil: return true
    }
  }
}
