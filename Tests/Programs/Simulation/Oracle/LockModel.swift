import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf

/// The keys of one lock. It executes the transactions that the Lock service proposes, without
/// knowing what they are meant for. The leases of these keys outlast the run.
struct LockModel {
  struct Key {
    let create: Int64
    var mod: Int64
    /// A call has written it while it held the lock, so no clean-up may remove it.
    var wasAdoptedAtFront = false
  }

  /// It sorts before the keys of the workload, so that no range or watch includes the lock.
  static let name = Data("L".utf8)

  private(set) var keys: [Data: Key] = [:]

  var front: Data? { keys.min { $0.value.create < $1.value.create }?.key }

  static func key(of lease: LeaseID) -> Data { name + Data("/\(String(lease, radix: 16))".utf8) }

  /// The transaction in an entry, if it concerns the lock.
  static func request(in entry: Bytes) -> Etcdserverpb_TxnRequest? {
    guard case .request(let envelope) = try? EntryPayload(entry), envelope.kind == .txn,
      let request = try? Etcdserverpb_TxnRequest(serializedBytes: Bytes(entry[envelope.payload])),
      let key = request.compare.first?.key ?? request.success.first?.requestDeleteRange.key
    else { return nil }
    return key.starts(with: name) ? request : nil
  }

  /// - Returns: whether a key has changed.
  mutating func apply(_ request: Etcdserverpb_TxnRequest, at revision: Int64) -> Bool {
    var hasChanged = false
    for operation in request.compare.allSatisfy(holds) ? request.success : request.failure {
      switch operation.request {
      case .requestPut(let put):
        keys[put.key] = Key(
          create: keys[put.key]?.create ?? revision, mod: revision,
          wasAdoptedAtFront: front == put.key)
        hasChanged = true
      case .requestDeleteRange(let deletion):
        if keys.removeValue(forKey: deletion.key) != nil { hasChanged = true }
      case .requestTxn(let nested): if apply(nested, at: revision) { hasChanged = true }
      case .requestRange, nil: break
      }
    }
    return hasChanged
  }

  private func holds(_ compare: Etcdserverpb_Compare) -> Bool {
    guard compare.rangeEnd.isEmpty else {
      return keys.values.map(\.create).min() ?? 0 > compare.createRevision
    }
    let key = keys[compare.key] ?? Key(create: 0, mod: 0)
    return compare.target == .mod
      ? key.mod == compare.modRevision : key.create == compare.createRevision
  }
}
