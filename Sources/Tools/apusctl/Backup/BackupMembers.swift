import ApusBackup
import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

/// The members of a cluster that respond and have `--backup-to`.
struct BackupMembers {
  struct Member: Sendable {
    let endpoint: Endpoint
    let report: BackupReport
  }

  /// A member answers from memory, so one that takes longer is taken to be down.
  private static let timeout = Duration.seconds(2)

  private let client: EtcdClient
  private let list: Etcdserverpb_MemberListResponse
  private let endpoints: [Endpoint]
  /// As they reported at the start. Only these get requests, so that none goes to another cluster.
  let members: [Member]
  /// The names of the voters that did not report.
  let missing: [String]

  init(_ session: Session) async throws(CommandFailure) {
    client = session.client
    list = try await reporting { () async throws(EtcdClientError) in
      try await session.client.memberList(linearizable: false)
    }.ofMembers()
    // Behind a port-forward, a member is reachable only at the endpoint that was given.
    let advertised = list.members.flatMap(\.clientUrls).compactMap { try? Endpoint($0) }
    let endpoints =
      session.endpoints
      + advertised.filter { url in !session.endpoints.contains { $0.address == url.address } }
    self.endpoints = endpoints
    let all = try await Self.call(
      .backupControl, BackupRequest(.report).encoded, at: endpoints, in: list.header.clusterID,
      client)
    members = all.filter { !$0.report.settings.isEmpty }
    missing = list.members.filter { voter in
      !voter.isLearner && !all.contains { $0.report.member == voter.id }
    }
    .map { $0.name.printable }
  }

  func name(of member: Member) -> String {
    let name = list.members.first { $0.id == member.report.member }?.name
    return (name ?? member.endpoint.description).printable
  }

  /// Where a write can go: to this member, or to a voter if it is a learner.
  func endpointForWrites(preferring member: Member) async throws(CommandFailure) -> Endpoint {
    guard list.members.contains(where: { $0.id == member.report.member && $0.isLearner }) else {
      return member.endpoint
    }
    for endpoint in endpoints {
      if let status = try? await client.status(endpoint: endpoint), !status.isLearner,
        status.header.clusterID == list.header.clusterID
      {
        return endpoint
      }
    }
    throw CommandFailure(CommandFailure.Code.error, "no voter responds; give one with --endpoints")
  }

  /// The histories that the members at the given endpoints have proved to be their cluster's,
  /// and up to which entry.
  ///
  /// Advertised URLs are not asked: those of a rehearsal may lead to the cluster that it copies.
  static func histories(_ session: Session, cluster: ClusterID) async throws(CommandFailure)
    -> [String: LogIndex]
  {
    let members = try await call(
      .backupHistory, [], at: session.endpoints, in: cluster, session.client)
    let proofs = members.map { ($0.report.history, $0.report.provedIndex) }
    return Dictionary(proofs) { max($0, $1) }.filter { !$0.key.isEmpty }
  }

  func send(_ request: BackupRequest, to receivers: [Member]? = nil) async throws(CommandFailure)
    -> [Member]
  {
    try await Self.call(
      .backupControl, request.encoded, at: (receivers ?? members).map(\.endpoint),
      in: list.header.clusterID,
      client)
  }

  /// Leaves out members that are down or lack the service, as etcd does.
  private static func call(
    _ method: EtcdMethod, _ message: Bytes, at endpoints: [Endpoint], in cluster: ClusterID,
    _ client: EtcdClient
  ) async throws(CommandFailure) -> [Member] {
    let calls = endpoints.map { endpoint in
      Task { try await client.rawCall(method, message, endpoint: endpoint, timeout: timeout) }
    }
    var members: [Member] = []
    for (endpoint, call) in zip(endpoints, calls) {
      do {
        let report = try await call.value.withUnsafeBytes { try BackupReport(decoding: $0) }
        if report.cluster == cluster { members.append(Member(endpoint: endpoint, report: report)) }
      } catch let error as EtcdClientError
        where [.permissionDenied, .unauthenticated, .invalidArgument].contains(error.code)
      {
        throw CommandFailure(error)
      } catch { continue }
    }
    return members
  }
}
