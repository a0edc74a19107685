import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

/// The keys that requests may change. They are worked out only for writes that were held up or lost.
struct WrittenKeys {
  private(set) var keys: Set<Bytes> = []
  private(set) var ranges: [KeyRange] = []

  init() {}

  /// An unreadable request writes nothing, because its service refuses it.
  init(_ method: APIMethod, _ message: Bytes) { try? add(method, message) }

  init(entry: Bytes) {
    guard case .request(let envelope) = try? EntryPayload(entry) else { return }
    let message = Bytes(entry[envelope.payload])
    switch envelope.kind {
    case .put: try? add(.put, message)
    case .deleteRange: try? add(.deleteRange, message)
    case .txn: try? add(.txn, message)
    // `AuthService` narrows a permission with a revocation and a grant, which must not be swapped.
    case .authRoleGrantPermission, .authRoleRevokePermission: coverAll()
    default: break
    }
  }

  var isEmpty: Bool { keys.isEmpty && ranges.isEmpty }

  func hasRange(containing key: Bytes) -> Bool { ranges.contains { $0.contains(key) } }

  func hasRange(overlapping other: WrittenKeys) -> Bool {
    ranges.contains { range in
      other.keys.contains { range.contains($0) }
        || other.ranges.contains { range.contains($0.start) || $0.contains(range.start) }
    }
  }

  /// Recognises only a repeated deletion, and one of all keys.
  func covers(rangesOf other: WrittenKeys) -> Bool {
    (ranges == other.ranges || ranges == [.from([])]) && hasRange(overlapping: other)
  }

  /// Takes any range to cover every key, because this is asked of the union of many writes.
  func overlaps(_ other: WrittenKeys) -> Bool {
    !isEmpty && !other.isEmpty
      && (!ranges.isEmpty || !other.ranges.isEmpty || !keys.isDisjoint(with: other.keys))
  }

  mutating func formUnion(_ other: WrittenKeys) {
    keys.formUnion(other.keys)
    ranges += other.ranges
  }

  mutating func coverAll() { ranges = [.from([])] }

  private mutating func add(_ method: APIMethod, _ message: Bytes) throws {
    switch method {
    case .put: add(.put(try PutOperation(decoding: message)))
    case .deleteRange: add(.deleteRange(try .init(serializedBytes: message)))
    case .txn: add(.txn(try Txn(decoding: message)))
    case .unlock: add(key: try V3lockpb_UnlockRequest(serializedBytes: message).key)
    case .proclaim: add(key: try V3electionpb_ProclaimRequest(serializedBytes: message).leader.key)
    case .resign: add(key: try V3electionpb_ResignRequest(serializedBytes: message).leader.key)
    case .lock, .campaign:
      // Both requests have the name in field 1 and the lease in field 2.
      let request = try V3lockpb_LockRequest(serializedBytes: message)
      if request.lease != 0 { add(key: Contest(name: request.name).key(of: request.lease)) }
    default: break
    }
  }

  private mutating func add(_ operation: Txn.Operation) {
    switch operation {
    case .put(let put): keys.insert(put.key)
    case .deleteRange(let request):
      if request.rangeEnd.isEmpty {
        add(key: request.key)
      } else {
        ranges.append(KeyRange(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd)))
      }
    case .txn(let txn): for nested in txn.success + txn.failure { add(nested) }
    case .range, .empty: break
    }
  }

  private mutating func add(key: Data) { keys.insert(Bytes(key)) }
}
