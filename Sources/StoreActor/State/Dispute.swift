public import ApusBase
import ApusCompatibility
import EtcdAPI
import RaftActor

/// An entry that some releases of etcd apply and others refuse. The members of a mixed cluster may
/// hold different data after it.
///
/// A member that has applied more than the voters can compare its keys with theirs only after one
/// more write and with a key in its store, which takes up to a minute. A restart ends the
/// comparison.
public struct Dispute: Equatable, Sendable {
  /// The raw value describes the request in the server log.
  public enum Cause: String, Sendable {
    case permissionUnderAlarm = "a request without permission during an alarm"
    case permissionAfterDispute = "a request without permission, while users or roles may differ"
    case transactionPermissions = "a transaction that lacks permission for a part of it"
    case outdatedLogin = "a deletion or a lease revocation with an outdated login"
    case twoAlarms = "a write after two kinds of alarm were raised"
    case nestedPutWithoutSpace = "a put in a nested transaction during the NOSPACE alarm"
    case unavailableRevision = "a transaction that reads a compacted or future revision"
    case emptyPermission = "a permission on an empty range of keys"
    case longPassword = "a password of more than 72 bytes"
  }

  public let index: LogIndex
  public let cause: Cause
  /// Whether this entry or an earlier one may have changed users or roles on only some members.
  public let concernsUsers: Bool
}

extension StateMachine {
  /// The rules of the first patch of the oldest etcd's minor release, or nil if no member runs an
  /// older etcd. The recorded patch is not trusted here, because it may be out of date.
  private var laxestRules: Behaviour? { membership.versions.oldestEtcd?.withoutPatch.behaviour }

  /// Notes a dispute about the current entry if releases disagree on whether it passes `check`.
  @inline(never)
  mutating func noteDispute(
    _ cause: Dispute.Cause, unlessAllAgreeOn check: (Behaviour) throws -> Void
  ) {
    func passes(_ rules: Behaviour) -> Bool { (try? check(rules)) != nil }
    guard let laxestRules, passes(laxestRules) != passes(.complete) else { return }
    note(cause, concernsUsers: cause == .emptyPermission || cause == .longPassword)
  }

  /// Looks for a dispute about an entry that has failed, or that was applied during an alarm.
  @inline(never)
  mutating func noteDispute(
    about envelope: InternalRequestEnvelope, in entry: Entry, failure: EtcdError?
  ) {
    guard let laxest = laxestRules, let kind = envelope.kind, !kind.onlyReads else { return }
    let writesData = [.put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke].contains(
      kind)
    let isDenied = [.permissionDenied, .userEmpty, .userNotFound, .authRevisionOld].contains(
      failure)
    if isDenied, laxest.maySkipPermissionsUnderAlarm, alarms.alarms.stopWrites {
      return note(.permissionUnderAlarm, concernsUsers: !writesData)
    }
    if isDenied, dispute?.concernsUsers == true { return note(.permissionAfterDispute) }
    if failure == nil, laxest.acceptsOutdatedLoginsUnderAlarm, alarms.alarms.stopWrites,
      auth.isEnabled, envelope.authRevision < auth.revision, writesData, kind != .compaction
    {
      return note(.outdatedLogin)
    }
    if writesData, laxest.heedsOneAlarm, alarms.isAmbiguous { return note(.twoAlarms) }
    let lacksRevision = failure == .compacted || failure == .futureRevision
    guard kind == .txn, lacksRevision || alarms.contains(.nospace),
      let txn = try? txnDecoder.decode(entry.data, at: envelope.payload)
    else { return }
    if lacksRevision, laxest.dropsUnaskedRanges, txn.readsAtRevision {
      note(.unavailableRevision)
    } else if alarms.contains(.nospace), QuotaCost.bytes(txn) > 0,
      QuotaCost.bytes(txn, countsNested: laxest.countsNestedPuts) == 0
    {
      note(.nestedPutWithoutSpace)
    }
  }

  private mutating func note(_ cause: Dispute.Cause, concernsUsers: Bool = false) {
    dispute = Dispute(
      index: applied, cause: cause, concernsUsers: concernsUsers || dispute?.concernsUsers == true)
  }
}

extension Txn {
  /// Whether a range outside the nested transactions names a revision.
  public var readsAtRevision: Bool {
    (success + failure).contains { operation in
      if case .range(let range) = operation { range.revision != 0 } else { false }
    }
  }
}
