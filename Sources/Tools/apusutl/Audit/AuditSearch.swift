import ApusBase
import FoundationEssentials
import StoreActor

/// A line of the audit log that may have changed the key.
struct AuditStep: Hashable {
  /// What the line alone says about the key.
  enum Effect: Hashable {
    case put, maybePut, delete, maybeDelete
    case deleteIfPresent
    case deleteIfOnLease
  }

  var effect: Effect
  /// Nil if the call's result is unknown.
  let revision: Int64?
  /// A call that changes nothing has the revision of an earlier change.
  let hasMadeRevision: Bool
  let time: String
  let method: String
  let lease: String?
  var user: String
  var address: String

  var isDeletion: Bool { effect != .put && effect != .maybePut }
  var isCertain: Bool { effect == .put || effect == .delete }
}

/// Collects what the lines of audit logs say about one key, in any order.
struct AuditSearch {
  private let key: Bytes
  /// A set, because files may overlap.
  private(set) var steps: Set<AuditStep> = []
  /// A hash of the change that made each revision. Exactly one does, so a gap shows a missing line.
  private(set) var makers: [Int64: Int] = [:]
  /// The lowest revision that two changes have made.
  private(set) var reusedRevision: Int64?
  private(set) var lastRevision: Int64 = 0

  init(key: Bytes) { self.key = key }

  mutating func add(_ line: JSONValue) {
    func text(_ name: String) -> String { line[name]?.text ?? "" }
    let (method, isDone) = (text("method"), text("result") == "ok")
    guard isDone || text("result") == "unknown" else { return }
    let revision = isDone ? line["revision"]?.integer(as: Int64.self) : nil
    guard (0..<Int64.max).contains(revision ?? 0) else { return }
    let (keys, deleted) = (line["keys"]?.elements ?? [], line["deleted"]?.integer(as: Int.self))
    let hasDeleted = deleted ?? 0 > 0
    let hasMade = hasDeleted || keys.contains { $0["op"]?.text == "put" && $0["nested"] == nil }
    let endsLease = ["LeaseRevoke", "LeaseRevoked", "LeaseExpired"].contains(method)
    if let revision {
      lastRevision = max(lastRevision, revision)
      // A member that replays its WAL logs the end of a lease again, with another time.
      if hasMade { noteMaker(text(endsLease ? "lease" : "time").hashValue, of: revision) }
    }

    var found: [(effect: AuditStep.Effect, lease: String?)] = []
    let deletions = keys.count { $0["op"]?.text == "delete" }
    for entry in keys {
      let coverage = coverage(by: entry, isTruncated: line["truncated"] != nil)
      guard coverage != .outside else { continue }
      let hasRun = revision != nil && coverage == .inside && entry["nested"] == nil
      switch entry["op"]?.text {
      case "put", "acquire": found.append((hasRun ? .put : .maybePut, entry["lease"]?.text))
      case "delete" where deleted != 0:
        let isNamed = hasDeleted && entry["range-end"] == nil && (endsLease || deletions == 1)
        // A resignation deletes the key only if it is still the same one.
        let effect: AuditStep.Effect =
          !hasRun || method == "Resign" ? .maybeDelete : isNamed ? .delete : .deleteIfPresent
        found.append((effect, line["lease"]?.text))
      default: break
      }
    }
    if endsLease, found.isEmpty, deleted != keys.count {
      found = [(.deleteIfOnLease, text("lease"))]
    }
    // A transaction may delete a range without an end, and then put the key again.
    if let put = found.lastIndex(where: { $0.effect == .put || $0.effect == .maybePut }) {
      found.removeFirst(put)
    }
    for (effect, lease) in found {
      steps.insert(
        AuditStep(
          effect: effect, revision: revision, hasMadeRevision: hasMade, time: text("time"),
          method: method, lease: lease, user: text("user"), address: text("address")))
    }
  }

  private mutating func noteMaker(_ maker: Int, of revision: Int64) {
    guard let other = makers.updateValue(maker, forKey: revision), other != maker else { return }
    reusedRevision = min(revision, reusedRevision ?? .max)
  }

  private enum Coverage { case outside, unclear, inside }

  private func coverage(by entry: JSONValue, isTruncated: Bool) -> Coverage {
    func bytes(_ name: String) -> Bytes {
      let exact = entry[name + "-base64"]?.text.flatMap { Data(base64Encoded: $0) }
      return exact.map { Bytes($0) } ?? Bytes((entry[name]?.text ?? "").utf8)
    }
    let (start, end) = (bytes("key"), bytes("range-end"))
    // A text that was cut has at least 256 bytes. It compares rightly with keys that do not begin with it.
    if isTruncated, [start, end].contains(where: { $0.count >= 256 && key.starts(with: $0) }) {
      return .unclear
    }
    guard entry["op"]?.text == "acquire" else {
      return KeyRange(key: start, rangeEnd: end).contains(key) ? .inside : .outside
    }
    // A lock's key is its name, a slash and the lease, which the member may have chosen.
    let prefix = start + [UInt8(ascii: "/")]
    guard let lease = entry["lease"]?.text else {
      return key.starts(with: prefix) ? .unclear : .outside
    }
    return key == prefix + Bytes(lease.drop { $0 == "0" }.utf8) ? .inside : .outside
  }
}
