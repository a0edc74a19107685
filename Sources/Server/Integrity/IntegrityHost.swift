package import ApusBase
package import ApusConfiguration
package import ApusDataDirectory
package import ApusObservability
package import ApusPeerTransport
package import ApusStorage
package import RaftActor
package import StoreActor

/// The part of `StoreStatus` that the slow protocols read.
package protocol AppliedState {
  var applied: LogIndex { get }
  var revision: Int64 { get }
  var lineage: Lineage { get }
  var membership: Membership { get }
  var sizeInUseBytes: Int64 { get }
  var valueDamage: ValueDamage? { get }
}

extension StoreStatus: AppliedState {}

/// The running member around the actors that check its peers and its data.
package protocol IntegrityHost: Sendable {
  var configuration: MemberConfiguration { get }
  var owner: WALMetadata { get }
  var metrics: DamageMetrics { get }
  var raft: RaftCore.Status { get }
  var store: any AppliedState { get }

  func send(_ input: RaftInput)
  /// Revision 0 is the newest. Returns nil if the store refuses.
  func hash(at revision: Int64, linearizable: Bool) async -> MemberHash?
  /// The digest of the leases, users and roles as of an entry, if it is still known.
  func digest(at index: LogIndex) -> UInt32?
  /// Takes the member out of service at once. Only the simulator throws.
  func stop(for damage: Damage) throws -> Never
}

/// The files of a member that serves. The calls that suspend do their work on other threads.
package protocol ServingDisk: Sendable {
  var journal: RepairJournal { get }
  /// The Unix time at which the last scrub finished.
  var lastScrub: Int64? { get }
  /// Both return the damage to the WAL, if there is any.
  func scrub() async -> WALError?
  func checkWAL() async -> WALError?

  var damagedRecords: [Revision] { get }
  /// See ``Backend/rereadValues()``.
  func rereadValues() async
  /// - Returns: the records that the store has accepted.
  func mend(with copies: [RecordCopy]) async -> [Revision]
  func recordMending() async
  func note(hasIntactPeer: Bool)
  func markDivergence()
  func hasSpaceForRepair(of store: any AppliedState) -> Bool

  func respond(to wanted: RecordExchange.Wanted, _ lineage: Lineage) async -> PeerResponse
  func respond(to piece: RepairRequest.Piece, of member: MemberID) async -> PeerResponse
}

/// The files of a member in standby. The calls block.
package protocol StandbyDisk: Sendable {
  var journal: RepairJournal { get }
  func save(_ journal: RepairJournal) throws
  /// Reads the WAL and the store, up to the first fault.
  func examine(for kind: Damage.Kind) -> FileCondition
  func readCopy() throws -> DataCopy
  func readWAL() throws -> WALRecovered
  /// The peer URLs of the other members in `--initial-cluster`.
  func listedPeers() -> [String]

  /// Also opens the store for peers that need its intact records.
  func damagedRecords(of identity: StandbyRepair.Identity) -> Set<Revision>
  func mend(with copies: [RecordCopy]) throws -> [Revision]

  /// Deletes the kept files that the donor proves redundant, and closes the store.
  /// - Throws: ``RepairObstacle`` if the disk cannot take a store of this size.
  func prepareDownload(bytes: Int64, from donor: HistoryReport?) throws
  func appendToDownload(_ bytes: Bytes) throws
  /// See ``StoreReplacement/install(donorTerm:log:)``.
  func installDownload(donorTerm: Term) throws -> (index: LogIndex, kept: String)
  func removeDownload()
}

/// Names the peers with which a member may compare and exchange data.
package protocol KinSource: Sendable {
  /// The other members, without those that are strangers (see ``Kinship``).
  func peers() async -> [MemberRecord]
}
