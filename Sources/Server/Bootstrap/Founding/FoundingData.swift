import ApusBase
import ApusIntegrity
import ApusStorage
import RaftActor
package import StoreActor

/// The data with which a member founds a cluster: none, or that of a backup.
///
/// The Raft log begins with the same entries in both cases, so Raft cannot tell founders with different
/// data apart. They would apply the same writes to different stores.
package struct FoundingData: Sendable {
  let hash: KeyValueHash
  let hasLeases: Bool
  /// Equal for equal keys, history, leases, users, roles, alarms and state of authentication.
  let fingerprint: UInt64

  package init(hash: KeyValueHash, hasLeases: Bool, fingerprint: UInt64) {
    self.hash = hash
    self.hasLeases = hasLeases
    self.fingerprint = fingerprint
  }

  var isRestored: Bool { hash.revision > 1 }

  /// False if the peer sends no fingerprint.
  func differs(fromOriginOf peer: PeerState) -> Bool {
    peer.origin.map { $0 != fingerprint.hex } ?? false
  }

  /// What the hash at this member's revision proves of a peer that sends no fingerprint, like etcd.
  func differs(from answer: PeerHashAnswer, of peer: PeerState) -> Bool {
    // Revisions never decrease, so a founder with the same data has reached this one.
    guard case .hash(let theirs) = answer else { return answer == .behind }
    let compacted = theirs.hash.compactRevision
    if compacted == hash.compactRevision, theirs.hash.hash != hash.hash { return true }
    // A compaction is never undone. Zero means that the peer has omitted the field.
    if compacted != 0, compacted < hash.compactRevision { return true }
    // Only expiring leases, or a cluster that has served, can explain further revisions.
    return theirs.current > hash.revision && !hasLeases
      && peer.members.allSatisfy(\.clientURLs.isEmpty)
  }

  static func mismatch(_ member: MemberID, _ other: MemberID) -> String {
    "members \(member.hex) and \(other.hex) began with different data: only one of them was restored, "
      + "or they were restored from different snapshots or points of a backup. Stop all members, move their data directories "
      + "aside, and restore the same one for each. To repair a single member, replace it instead "
      + "(member remove, member add)"
  }
}

extension FoundingData {
  init(_ machine: StateMachine<DiskRecords>, _ backend: Backend) throws {
    let hash = try machine.kv.hashKV(0, job: .hashingHistory(of: backend))
    var tables = CRC32C.extend(0, UInt64(hash.revision).bigEndianBytes)
    let view = try backend.makeReadView()
    var hasUsers = false
    for table in [BackendBucket.lease, .authUsers, .authRoles, .alarm] {
      try view.scan(table) { key, value in
        tables = CRC32C.extend(CRC32C.extend(tables, key), value)
        if table == .authUsers { hasUsers = true }
        return true
      }
    }
    // Fingerprints are stored, so the usual states of authentication must not add a byte.
    if hasUsers, !machine.auth.isEnabled { tables = CRC32C.extend(tables, Bytes([0])) }
    self.init(
      hash: hash, hasLeases: machine.lessor.count > 0,
      fingerprint: UInt64(tables) << 32 | UInt64(hash.hash))
  }
}
