package import ApusBase
import ApusPeerTransport
import StoreActor

/// The endpoints on the peer port with which members compare and repair their stores.
package enum RepairEndpoint {
  package static let condition = "/repair/condition"
  package static let snapshot = "/repair/snapshot"
  package static let records = "/repair/records"

  /// The size of the whole snapshot with its SHA-256, in every piece.
  package static let sizeHeader = "X-Apus-Snapshot-Bytes"
  /// The donor's Raft term, in every piece.
  package static let termHeader = "X-Apus-Raft-Term"
}

/// The body of a request to a ``RepairEndpoint``.
package struct RepairRequest: Codable, Sendable {
  /// A part of a snapshot.
  package struct Piece: Codable, Sendable {
    /// Chosen at random for each download.
    var transfer: UInt64
    var offset: Int
    /// A snapshot that ends before this entry is of no use to the requester.
    package var indexMin: LogIndex
  }

  var cluster: ClusterID
  var member: MemberID
  /// The comparison that the receiver is asked to join.
  var round: HashRound?
  var piece: Piece?
  var records: RecordExchange.Wanted?
}

/// What a member reports about itself at ``RepairEndpoint/condition``.
package struct MemberCondition: Codable, Sendable {
  var id: MemberID
  var members: [MemberRecord]
  /// The last entry applied, and the revision after it.
  var position: HashRound
  var sizeBytes: Int64
  var hasLeader: Bool
  /// Its store has no known damage, and is not known to differ from the majority's.
  var canDonate: Bool
  /// It is waiting for a chance to leave service for a repair.
  var wantsRepair: Bool
  var round: HashRound?
  var hash: RoundHash
  /// The digest of its leases, users and roles in that round, if it has one.
  var tables: UInt32?
  /// It may leave service without asking again.
  var isLeaving = false
}

/// A peer's response to a request for its condition.
package enum PeerCondition: Sendable {
  case reported(MemberCondition)
  /// It runs etcd.
  case unsupported
  case unknown

  init(_ response: PeerResponse?) {
    if let condition = response?.decoded(as: MemberCondition.self) {
      self = .reported(condition)
    } else {
      self = response?.status == 404 ? .unsupported : .unknown
    }
  }

  var servesAllKeys: Bool {
    switch self {
    case .reported(let report): report.canDonate && report.hasLeader
    case .unsupported: true
    case .unknown: false
    }
  }

  var report: MemberCondition? { if case .reported(let report) = self { report } else { nil } }
}
