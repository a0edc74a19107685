import EtcdAPI
import FoundationEssentials

/// The write that puts one key back to how it was.
struct KeyChange: Equatable {
  enum Action: String, CaseIterable {
    /// The key has been deleted since.
    case recreate
    /// Its value or lease has changed since.
    case revert
    /// It has been created since.
    case delete
  }

  enum State: String {
    case planned, written
    case leaseExpired = "lease_expired"
    case changedMeanwhile = "changed_meanwhile"
    case tooLarge = "too_large"
    case permissionDenied = "permission_denied"
  }

  let action: Action
  let key: Data
  let value: Data
  var lease: Int64
  /// The key's `mod_revision` when the plan was made; 0 if it did not exist.
  let seenRevision: Int64
  /// Whether the key already has the old value, without a lease.
  let lacksOnlyLease: Bool
  let replaced: QuotaForecast.Record?
  var state = State.planned

  /// Returns nil if the key is as it was.
  init?(past: Mvccpb_KeyValue?, present: Mvccpb_KeyValue?) {
    guard let either = past ?? present else { return nil }
    action = past == nil ? .delete : present == nil ? .recreate : .revert
    key = either.key
    value = past?.value ?? Data()
    lease = past?.lease ?? 0
    seenRevision = present?.modRevision ?? 0
    lacksOnlyLease = action == .revert && present?.lease == 0 && present?.value == value
    replaced = present.map { QuotaForecast.Record($0) }
    if isFulfilled(by: present) { return nil }
  }

  /// A put that applies only while the key has the pair's `mod_revision`.
  init(put pair: Mvccpb_KeyValue) {
    action = pair.modRevision == 0 ? .recreate : .revert
    (key, value, lease, seenRevision) = (pair.key, pair.value, pair.lease, pair.modRevision)
    (lacksOnlyLease, replaced) = (false, nil)
  }

  /// Nil for a deletion.
  var newValue: Data? { action == .delete ? nil : value }

  /// Whether a key in this state, or its absence, needs no write.
  func isFulfilled(by present: Mvccpb_KeyValue?) -> Bool {
    action == .delete ? present == nil : present?.value == value && present?.lease == lease
  }
}
