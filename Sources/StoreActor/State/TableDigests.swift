public import ApusBase
import ApusStorage
import EtcdAPI
import FoundationEssentials
import Synchronization

/// Digests of the replicated state that `HashKV` leaves out: leases, users and roles.
///
/// That state has no revisions, so members can compare it only as of one Raft entry. The store's
/// thread records its recent changes here, and any thread may ask.
public final class TableDigests: Sendable {
  /// At least this many changes of leases are remembered. Members hear of a comparison within a
  /// round trip, so that is enough at any rate of grants.
  private static let changesMin = 8192

  private struct History {
    /// Ascending. Each digest holds from its entry on.
    var leases: [(index: LogIndex, digest: UInt32)] = []
    var authChangedAt: LogIndex = 0
  }

  private let history = Mutex(History())

  /// Forgets the past, after a start or a snapshot.
  func reset(at index: LogIndex, leases: UInt32) {
    history.withLock { $0 = History(leases: [(index, leases)], authChangedAt: index) }
  }

  func applied(_ index: LogIndex, leases: UInt32, changesAuth: Bool) {
    history.withLock { history in
      if changesAuth { history.authChangedAt = index }
      guard history.leases.last?.digest != leases else { return }
      if history.leases.count >= 2 * Self.changesMin { history.leases.removeFirst(Self.changesMin) }
      history.leases.append((index, leases))
    }
  }

  /// The digest as of an entry; nil if that entry is not applied yet, or if the state is forgotten.
  public func digest(at index: LogIndex, _ status: StoreStatus) -> UInt32? {
    let leases = history.withLock { history -> UInt32? in
      guard history.authChangedAt <= index, index <= status.applied else { return nil }
      return history.leases.last { $0.index <= index }?.digest
    }
    return leases.map { $0 &+ status.auth.digest }
  }

  /// What one lease adds to ``Lessor/digest``.
  static func digest(lease: LeaseID, ttl: Int64) -> UInt32 {
    withUnsafeBytes(of: (lease.littleEndian, LeaseRecord.comparableTTL(ttl).littleEndian)) {
      CRC32C.extend(1, $0)
    }
  }
}

extension AuthState {
  /// A sum, so that no order matters. Password hashes are left out, because each member salts the
  /// passwords that etcd 3.4 has put into the log. A missed change of one shows in the revision.
  fileprivate var digest: UInt32 {
    var sum: UInt32 = 0
    func add(_ kind: UInt32, _ parts: Bytes...) {
      sum &+= parts.reduce(kind) { CRC32C.extend($0 &+ UInt32($1.count), $1) }
    }
    if isEnabled { add(2, Bytes("\(revision)".utf8)) }
    for (name, user) in users {
      add(user.record.hasNoPassword ? 3 : 4, name.bytes)
      for role in user.record.roles { add(5, name.bytes, role.bytes) }
    }
    for (name, role) in roles {
      add(6, name.bytes)
      for permission in role.keyPermission {
        let access = UInt8(truncatingIfNeeded: permission.permType.rawValue)
        add(7, name.bytes, [access], Bytes(permission.key), Bytes(permission.rangeEnd))
      }
    }
    return sum
  }
}
