import ApusBase
import RaftActor
import StoreActor

/// The entries that follow the store in the WAL. etcd has applied them to its database instead.
struct LaterEntries {
  /// How etcd's database differs from the store.
  struct Damage {
    enum Reach {
      /// Only values and the TTLs of leases differ.
      case contents
      /// Keys, revisions, leases or permissions differ.
      case structure
      /// As `structure`, and permissions are checked.
      case access
    }

    var reach = Reach.contents
    /// Sorted. Their values differ.
    var differingKeys: [Bytes] = []
    /// Sorted. Any field of theirs may have differed until etcd compacted them.
    var compactedKeys: [Bytes] = []

    func mayDecideComparison(in range: KeyRange, ofValue: Bool) -> Bool {
      func hasAny(of keys: [Bytes]) -> Bool {
        let first = keys.indices.partitionPoint { keys[$0].precedes(range.start) }
        return first < keys.count && range.contains(keys[first])
      }
      return hasAny(of: compactedKeys) || ofValue && hasAny(of: differingKeys)
    }
  }

  let owner: MemberID
  let entries: ArraySlice<Entry>

  /// The entries since this member first was the only voter. Members that join later get their data from it.
  func sinceSoleVoter(startingWith membership: Membership) -> LaterEntries {
    var (membership, rest) = (membership, entries)
    while membership.members.contains(where: { !$0.isLearner && $0.id != owner }),
      let entry = rest.popFirst()
    {
      membership.follow(entry, maxLearners: .max)
    }
    return LaterEntries(owner: owner, entries: rest)
  }

  var revokedLeases: Set<LeaseID> {
    Set(
      entries.compactMap { entry -> LeaseID? in
        guard let request = Self.request(in: entry), request.kind == .leaseRevoke else {
          return nil
        }
        return try? entry.data[request.payload].withUnsafeBytes {
          try ProtobufReader.int64(1, in: $0)
        }
      })
  }

  /// Whether a replay over intact data may make other changes than etcd has acknowledged.
  func mayDepend(on damage: Damage) -> Bool {
    entries.contains { entry in
      guard let request = Self.request(in: entry) else { return false }
      switch (request.kind, damage.reach) {
      case (.txn?, .contents):
        let txn = try? Txn(decoding: entry.data, at: request.payload)
        return txn?.hasComparison(where: damage.mayDecideComparison) ?? true
      case (_, .contents): return false
      case (.put?, .structure):
        guard let put = try? PutOperation(decoding: entry.data, at: request.payload) else {
          return true
        }
        return put.lease != 0 || put.ignoreValue || put.ignoreLease
      case (.put?, _), (.txn?, _), (.deleteRange?, _), (.leaseRevoke?, _): return true
      default: return false
      }
    }
  }

  private static func request(in entry: Entry) -> InternalRequestEnvelope? {
    guard entry.kind == .normal, case .request(let request)? = try? EntryPayload(entry.data) else {
      return nil
    }
    return request
  }
}
