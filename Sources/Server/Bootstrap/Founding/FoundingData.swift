import ApusBase
import ApusIntegrity
import ApusStorage
import RaftActor
import StoreActor

/// The data with which a member founds a cluster: none, or that of a backup.
///
/// The Raft log begins with the same entries in both cases, so Raft cannot tell founders with different
/// data apart. They would apply the same writes to different stores.
package struct FoundingData: Sendable {
  /// The header in which a member sends its ``fingerprint`` with its member list.
  package static let header = "X-Apus-Origin"

  let hash: KeyValueHash
  let hasLeases: Bool
  /// Equal for equal keys, history, leases, users and roles.
  let fingerprint: UInt64

  /// What a peer's hash at this member's revision proves.
  enum Comparison: Equatable {
    case differs
    /// The peer has more revisions, which only a cluster that has served can explain.
    case differsUnlessClusterHasServed
    case noEvidence
  }

  /// For a peer that sends no fingerprint: etcd, or an earlier release of Apus.
  func compare(with answer: PeerHashAnswer) -> Comparison {
    switch answer {
    // Revisions never decrease, so a founder with the same data has reached this one.
    case .behind: return .differs
    case .compacted, .unreachable: return .noEvidence
    case .hash(let theirs):
      let compacted = theirs.hash.compactRevision
      if compacted == hash.compactRevision, theirs.hash.hash != hash.hash { return .differs }
      // A compaction is never undone. Zero means that the peer has omitted the field.
      if compacted != 0, compacted < hash.compactRevision { return .differs }
      // Expiring leases change keys without any client.
      return theirs.current > hash.revision && !hasLeases
        ? .differsUnlessClusterHasServed : .noEvidence
    }
  }
}

extension FoundingData {
  init(_ machine: StateMachine<DiskRecords>, _ backend: Backend) throws {
    let hash = try machine.kv.hashKV(0)
    var tables = CRC32C.extend(0, UInt64(hash.revision).bigEndianBytes)
    let view = try backend.makeReadView()
    for table in [BackendBucket.lease, .authUsers, .authRoles] {
      try view.scan(table) { key, value in
        tables = CRC32C.extend(CRC32C.extend(tables, key), value)
        return true
      }
    }
    self.init(
      hash: hash, hasLeases: machine.lessor.count > 0,
      fingerprint: UInt64(tables) << 32 | UInt64(hash.hash))
  }
}
