import ApusBase
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

/// Finds a peer with an intact store, and downloads that store.
struct DonorClient {
  struct Donor {
    let url: String
    let condition: MemberCondition
  }

  private static let pollInterval: Duration = .milliseconds(100)
  private static let fetching = LongJob.Phase("fetching a snapshot", verb: "received")

  let owner: WALMetadata
  let timeout: Duration
  let runtime: any ProtocolRuntime

  private var request: RepairRequest {
    RepairRequest(cluster: owner.clusterID, member: owner.nodeID)
  }

  // MARK: - Choosing

  /// Chooses at random, so that a retry does not depend on the donor that has just failed.
  func choose(among urls: [String]) async throws -> Donor {
    var donors = try await survey(urls)
    let listed = donors.flatMap(\.condition.members).filter { $0.id != owner.nodeID }
    let learned = Set(listed.flatMap(\.peerURLs)).subtracting(urls)
    if !learned.isEmpty { donors = try await survey(urls + learned.sorted()) }
    if donors.count > 1 { donors = try await agreeing(donors) }
    guard let donor = runtime.shuffled(donors).first(where: \.condition.canDonate) else {
      throw RepairObstacle.noDonor
    }
    return donor
  }

  /// A copy of a store that has diverged unnoticed could give that store a majority. So the peers
  /// compare their hashes first.
  private func agreeing(_ donors: [Donor]) async throws -> [Donor] {
    var donors = donors
    let round = donors.map(\.condition.position).max()
    var deadline = Instant.never
    var pause = Self.pollInterval
    while true {
      donors = try await survey(donors.map(\.url), round: round)
      let pending = donors.count { $0.condition.hash == .pending }
      if pending < donors.count { deadline = min(deadline, runtime.now + HashExchange.patience) }
      if pending == 0 || runtime.now >= deadline { break }
      try await runtime.sleep(for: pause)
      pause = min(pause * 2, .seconds(1))
    }
    let newest = donors.compactMap(\.condition.round).max()
    let hashed = donors.map(\.condition).filter { $0.round == newest && $0.hash.value != nil }
    guard let first = hashed.first, let hash = first.hash.value else { return donors }
    let comparison = HashComparison(
      memberCount: hashed.count, own: first.id, hash: hash, tables: first.tables,
      others: Array(hashed.dropFirst()))
    switch comparison.verdict {
    case .equal: return donors
    case .corrupt([0]): throw RepairObstacle.donorsDiffer
    case .corrupt(let differing): return donors.filter { !differing.contains($0.condition.id) }
    }
  }

  /// The members that respond at these URLs, each of them once.
  private func survey(_ urls: [String], round: HashRound? = nil) async throws -> [Donor] {
    var request = request
    request.round = round
    var seen: Set = [owner.nodeID]
    return try await urls.concurrentCompactMap { [body = request.peerJSON] url in
      try await runtime.get(url, RepairEndpoint.condition, body: body, timeout: timeout)?
        .decoded(as: MemberCondition.self).map { Donor(url: url, condition: $0) }
    }.filter { seen.insert($0.condition.id).inserted }
  }

  // MARK: - Downloading

  /// - Returns: the donor's Raft term.
  func download(from donor: Donor, indexMin: LogIndex, to disk: any StandbyDisk) async throws
    -> Term
  {
    let name = "member \(donor.condition.id.hex)"
    var piece = RepairRequest.Piece(transfer: runtime.random(), offset: 0, indexMin: indexMin)
    var request = request
    let job = LongJob(.repair, Self.fetching, peer: donor.condition.id)
    defer { job.end() }
    while true {
      request.piece = piece
      let response = try await runtime.get(
        donor.url, RepairEndpoint.snapshot, body: request.peerJSON,
        timeout: SnapshotDonor.pieceTimeout)
      guard let response else { throw RepairObstacle.failed("\(name) does not respond") }
      // The donor is still preparing the snapshot.
      if response.status == 202 { continue }
      guard response.status == 200, !response.body.isEmpty,
        let size = response.headers.first(RepairEndpoint.sizeHeader).flatMap({ Int($0) }),
        let term = response.headers.first(RepairEndpoint.termHeader).flatMap({ Term($0) })
      else {
        let text = String(decoding: response.body.prefix(300).prefix { $0 != 10 }, as: UTF8.self)
        throw RepairObstacle.failed(
          "\(name) sends no snapshot (status \(response.status)): \(text)")
      }
      try disk.appendToDownload(response.body)
      if piece.offset == 0 { job.begin(Self.fetching, total: size) }
      piece.offset += response.body.count
      if piece.offset >= size { return term }
      job.advance(to: piece.offset)
    }
  }
}
