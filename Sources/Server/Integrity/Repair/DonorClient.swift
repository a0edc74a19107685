import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import Glibc
import RaftActor
import StoreActor

/// Finds a peer with an intact store, and downloads that store. Every call blocks.
struct DonorClient {
  struct Donor {
    let url: EtcdURL
    let condition: MemberCondition
  }

  private static let pollInterval: Duration = .milliseconds(100)
  private static let progressInterval: Duration = .seconds(10)

  let owner: WALMetadata
  let dialing: PeerDialer
  let timeout: Duration
  let log: EtcdLogger

  private var request: RepairRequest {
    RepairRequest(cluster: owner.clusterID, member: owner.nodeID)
  }

  // MARK: - Choosing

  /// Chooses at random, so that a retry does not depend on the donor that has just failed.
  func choose(among urls: [EtcdURL]) throws -> Donor {
    var donors = try survey(urls)
    let known = Set(urls)
    let learned = donors.flatMap(\.condition.members).filter { $0.id != owner.nodeID }
      .flatMap(\.peerURLs).compactMap { try? EtcdURL($0) }.filter { !known.contains($0) }
    if !learned.isEmpty { donors = try survey(urls + Set(learned)) }
    if donors.count > 1 { donors = try agreeing(donors) }
    guard let donor = donors.filter(\.condition.canDonate).randomElement() else {
      throw RepairObstacle.noDonor
    }
    return donor
  }

  /// A copy of a store that has diverged unnoticed could give that store a majority. So the peers
  /// compare their hashes first.
  private func agreeing(_ donors: [Donor]) throws -> [Donor] {
    var donors = donors
    let round = donors.map(\.condition.position).max()
    var deadline = Instant.never
    var pause = Self.pollInterval
    while true {
      donors = try survey(donors.map(\.url), round: round)
      let pending = donors.count { $0.condition.hash == .pending }
      if pending < donors.count { deadline = min(deadline, .now + HashExchange.patience) }
      if pending == 0 || Instant.now >= deadline { break }
      blockThread(for: pause)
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
  private func survey(_ urls: [EtcdURL], round: HashRound? = nil) throws -> [Donor] {
    var request = request
    request.round = round
    let pages = urls.map {
      PeerPages.Page(url: $0, target: RepairEndpoint.condition, body: request.encoded)
    }
    var seen: Set = [owner.nodeID]
    return zip(urls, try PeerPages.get(pages, dialing: dialing, timeout: timeout)).compactMap {
      guard let report = PeerCondition($1).report, seen.insert(report.id).inserted else {
        return nil
      }
      return Donor(url: $0, condition: report)
    }
  }

  // MARK: - Downloading

  /// Writes the donor's snapshot to `path` and syncs it.
  /// - Returns: the donor's Raft term.
  func download(from donor: Donor, indexMin: LogIndex, to path: String) throws -> Term {
    let file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw StorageError.system("open", path) }
    defer { close(file) }
    var piece = RepairRequest.Piece(
      transfer: .random(in: 0 ... .max), offset: 0, indexMin: indexMin)
    var reportedAt = Instant.now
    while true {
      guard let (bytes, size, term) = try fetch(piece, from: donor) else { continue }
      try append(bytes, to: file, path)
      piece.offset += bytes.count
      if piece.offset >= size { return term }
      guard Instant.now - reportedAt >= Self.progressInterval else { continue }
      reportedAt = .now
      log.info("fetching a snapshot", ("received-bytes", piece.offset), ("total-bytes", size))
    }
  }

  /// Returns nil while the donor prepares the snapshot.
  private func fetch(
    _ piece: RepairRequest.Piece, from donor: Donor
  ) throws -> (bytes: Bytes, size: Int, term: Term)? {
    var request = request
    request.piece = piece
    let page = PeerPages.Page(
      url: donor.url, target: RepairEndpoint.snapshot, body: request.encoded)
    let name = "member \(donor.condition.id.hex)"
    guard
      let response = try PeerPages.get(
        [page], dialing: dialing, timeout: SnapshotDonor.pieceTimeout)[0]
    else { throw RepairObstacle.failed("\(name) does not respond") }
    if response.status == 202 { return nil }
    guard response.status == 200, !response.body.isEmpty,
      let size = response.headers.first(RepairEndpoint.sizeHeader).flatMap({ Int($0) }),
      let term = response.headers.first(RepairEndpoint.termHeader).flatMap({ Term($0) })
    else {
      let text = String(decoding: response.body.prefix(300).prefix { $0 != 10 }, as: UTF8.self)
      throw RepairObstacle.failed("\(name) sends no snapshot (status \(response.status)): \(text)")
    }
    return (response.body, size, term)
  }

  private func append(_ bytes: Bytes, to file: Int32, _ path: String) throws {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw StorageError.system("write", path) }
      rest = rest.dropFirst(count)
    }
    guard fdatasync(file) == 0 else { throw StorageError.system("sync", path) }
  }
}
