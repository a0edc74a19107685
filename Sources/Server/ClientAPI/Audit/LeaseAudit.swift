public import ApusBase
import ApusConfiguration
import ApusObservability
public import StoreActor

/// Logs which keys the end of a lease has deleted, because no call names them. The member that has
/// proposed the end writes the line: the leader for an expiry, and else the one that got the call.
public struct LeaseAudit: Sendable {
  /// Bounds the time that a line takes on the store's thread.
  private static let keysMax = 1000

  private let audit: AuditSettings
  private let member: UInt16

  public init(_ audit: AuditSettings, member: MemberID) {
    self.audit = audit
    self.member = UInt16(truncatingIfNeeded: member)
  }

  public func log(_ end: LeaseEnd) {
    // An ID begins with 16 bits of its member (``RequestIDGenerator``), which the store inverts.
    let proposer = UInt16(truncatingIfNeeded: end.requestID >> 48)
    let hasExpired = proposer == ~member
    guard audit.includes(.writes), hasExpired || (proposer == member && !end.deletions.isEmpty)
    else { return }
    var line = AuditLine()
    line.add("member", audit.memberName)
    line.add("method", hasExpired ? "LeaseExpired" : "LeaseRevoked")
    line.add("lease", end.lease.leaseText)
    line.add("keys", count: min(end.deletions.count, Self.keysMax)) { line, index in
      line.add("op", "delete")
      line.add("key", bytes: end.deletions[index].key)
    }
    line.add("result", AuditedOutcome.Result.ok.rawValue)
    line.add("revision", end.revision)
    line.add("deleted", Int64(end.deletions.count))
    audit.file.write(line)
  }
}
