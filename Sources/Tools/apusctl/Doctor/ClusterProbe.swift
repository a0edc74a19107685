// Collects the status and the metrics of all members, for `doctor` and `top`.

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdAPI
import EtcdClient

/// Sends only requests that a member answers by itself, so it works without a quorum and adds
/// nothing to the Raft log.
struct ClusterProbe {
  /// What one look at the cluster has found.
  struct Survey {
    var list: Etcdserverpb_MemberListResponse
    /// Sorted by name.
    var members: [MemberFigures]
    var endpoints: [EndpointFigures]
  }

  /// What answers at one address.
  private struct Observation: Sendable {
    let endpoint: Endpoint
    let status: Result<Etcdserverpb_StatusResponse, EtcdClientError>
    let answerTime: Double
    let list: Etcdserverpb_MemberListResponse?
    let page: Result<Page, EtcdClientError>
    let certificateEnd: Int64?

    var answer: Etcdserverpb_StatusResponse? { try? status.get() }

    var metricsOnly: Metrics? {
      guard case .failure(let error) = status, error.isOutage else { return nil }
      return try? page.get().metrics
    }

    /// A request that waits for a login only times out, whereas a scrape finds the port closed.
    func reason(for error: EtcdClientError) -> String {
      guard error.code == .deadlineExceeded, error.connectionError == nil,
        case .failure(let scrape) = page
      else { return error.reason }
      return scrape.reason
    }

    func isOf(_ member: UInt64, in cluster: UInt64) -> Bool {
      answer?.header.memberID == member && answer?.header.clusterID == cluster
    }
  }

  private struct Page: Sendable {
    let metrics: Metrics
    let clockLead: ClosedRange<Double>?
  }

  let session: Session
  /// For each request, because any member may be down.
  let timeout: Duration

  /// - Parameter previous: supplies the member list if no endpoint does any more.
  func survey(after previous: Survey? = nil) async throws(CommandFailure) -> Survey {
    let given = await observe(session.endpoints)
    let list = try await memberList(given, previous).ofMembers()
    let cluster = list.header.clusterID
    let members = list.members.sorted { $0.name < $1.name }
    // Behind a port-forward, a member is reachable only at the endpoint that was given.
    let missing = members.filter { member in !given.contains { $0.isOf(member.id, in: cluster) } }
      .flatMap(\.endpoints).filter { url in !given.contains { $0.endpoint.address == url.address } }
    let all = given + (await observe(missing))
    let advertised = Set(members.flatMap(\.endpoints).map(\.address))
    return Survey(
      list: list, members: members.map { figures(of: $0, in: cluster, all) },
      endpoints: given.map {
        figures(of: $0, isMemberURL: advertised.contains($0.endpoint.address))
      })
  }

  /// A member reads its client port only once it has caught up, but its peer port from the start.
  func relayedMetrics(of member: MemberFigures, in survey: Survey) async -> Metrics? {
    guard let relay = survey.members.first(where: { $0.metrics?["apus_long_jobs"] != nil }),
      let endpoint = try? Endpoint(relay.endpoint)
    else { return nil }
    let scrape = await session.client.scrape(
      endpoint: endpoint, relayedFrom: member.id, timeout: timeout)
    return try? Metrics(text: scrape.page.get().text)
  }

  /// The most recent list of the cluster to which the first answering endpoint belongs.
  private func memberList(
    _ given: [Observation], _ previous: Survey?
  ) async throws(CommandFailure) -> Etcdserverpb_MemberListResponse {
    if let proxies = given.compactMap(\.list).first(where: \.listsProxies) { return proxies }
    let cluster = given.lazy.compactMap(\.list).first?.header.clusterID
    let newest = given.filter { $0.list?.header.clusterID == cluster }
      .max { $0.answer?.raftAppliedIndex ?? 0 < $1.answer?.raftAppliedIndex ?? 0 }
    if let list = newest?.list ?? previous?.list { return list }
    if given.contains(where: { $0.metricsOnly != nil }) { return Etcdserverpb_MemberListResponse() }
    // This waits for --command-timeout, and fails with the message that other commands print.
    return try await reporting { () async throws(EtcdClientError) in
      try await session.client.memberList(linearizable: false)
    }
  }

  // MARK: - Requests

  /// Queries all addresses concurrently. The results are in the same order.
  private func observe(_ endpoints: [Endpoint]) async -> [Observation] {
    let (client, timeout) = (session.client, timeout)
    return await withTaskGroup(of: (Int, Observation).self) { group in
      for (index, endpoint) in endpoints.enumerated() {
        group.addTask { (index, await Self.observe(endpoint, client, timeout)) }
      }
      var observations: [(Int, Observation)] = []
      for await observation in group { observations.append(observation) }
      return observations.sorted { $0.0 < $1.0 }.map(\.1)
    }
  }

  private static func observe(
    _ endpoint: Endpoint, _ client: EtcdClient, _ timeout: Duration
  ) async -> Observation {
    async let scraped = scrape(endpoint, client, timeout)
    let start = ContinuousClock.now
    let status: Result<Etcdserverpb_StatusResponse, EtcdClientError>
    do throws(EtcdClientError) {
      status = .success(try await client.status(endpoint: endpoint, timeout: .after(timeout)))
    } catch {
      status = .failure(error)
    }
    let answerTime = (ContinuousClock.now - start).inSeconds
    let (page, certificateEnd) = await scraped
    // Any other learner would wait for its leader before it refuses.
    let isServingLearner = (try? page.get())?.metrics["apus_serving_learner"] == 1
    var list: Etcdserverpb_MemberListResponse?
    if case .success(let answer) = status, !answer.isLearner || isServingLearner {
      list = try? await client.memberList(
        linearizable: false, CallOptions(timeout: .after(timeout), endpoint: endpoint))
    }
    return Observation(
      endpoint: endpoint, status: status, answerTime: answerTime, list: list, page: page,
      certificateEnd: certificateEnd)
  }

  private static func scrape(
    _ endpoint: Endpoint, _ client: EtcdClient, _ timeout: Duration
  ) async -> (page: Result<Page, EtcdClientError>, certificateEnd: Int64?) {
    let sent = WallClock.now.inSeconds
    let scrape = await client.scrape(endpoint: endpoint, timeout: timeout)
    let page = scrape.page.map { answer in
      let lead = answer.date.flatMap {
        MemberFigures.clockLead(date: $0, sent: sent, received: WallClock.now.inSeconds)
      }
      return Page(metrics: Metrics(text: answer.text), clockLead: lead)
    }
    return (page, scrape.certificateEnd)
  }

  // MARK: - Results

  private func figures(
    of member: Etcdserverpb_Member, in cluster: UInt64, _ all: [Observation]
  ) -> MemberFigures {
    let url = member.endpoints.first
    guard let found = all.first(where: { $0.isOf(member.id, in: cluster) }),
      let status = found.answer
    else {
      let tried = all.first { $0.endpoint.address == url?.address }
      let reason =
        switch tried?.status {
        case nil: "it has no client URL"
        case .failure(let error): error.reason
        case .success(let other):
          "this address leads to member \(other.header.memberID.hex) of cluster "
            + other.header.clusterID.hex
        }
      var figures = MemberFigures(member, at: url, status: .failure(Unseen(reason)))
      figures.metricsOnly = tried?.metricsOnly
      return figures
    }
    // A load balancer may have sent the request for the list to another member.
    let list = found.list.flatMap { $0.header.memberID == member.id ? $0 : nil }
    var figures = MemberFigures(member, at: found.endpoint, status: .success(.init(status, list)))
    figures.answerTime = found.answerTime
    figures.certificateEnd = found.certificateEnd
    switch found.page {
    case .failure(let error): figures.metricsFailure = error.message
    case .success(let page):
      figures.metrics = page.metrics
      figures.clockLead = page.clockLead
    }
    return figures
  }

  private func figures(of found: Observation, isMemberURL: Bool) -> EndpointFigures {
    let identity = found.status.mapError { Unseen(found.reason(for: $0)) }.map { status in
      let id = status.header.memberID
      var identity = EndpointFigures.Identity(cluster: status.header.clusterID, member: id)
      identity.members = found.list.map { Set($0.members.map(\.id)) }
      if status.leader != 0 { identity.leader = (status.leader, status.raftTerm) }
      identity.clientURLs = found.list?.members.first { $0.id == id }?.clientUrls
      // A load balancer may have sent the request for metrics to another member.
      if let metrics = try? found.page.get().metrics,
        metrics.series("etcd_server_id").first?["server_id"] == id.hex
      {
        identity.startTime = metrics["process_start_time_seconds"]
      }
      return identity
    }
    var figures = EndpointFigures(address: found.endpoint.description, identity: identity)
    figures.metricsOnly = found.metricsOnly
    figures.isMemberURL = isMemberURL
    return figures
  }
}

extension EtcdClientError {
  /// Whether the cluster failed to answer, as opposed to refusing the request.
  var isOutage: Bool { code == .unavailable || code == .deadlineExceeded }

  fileprivate var reason: String { connectionError ?? message }
}

extension Etcdserverpb_Member {
  var endpoints: [Endpoint] { clientUrls.compactMap { try? Endpoint($0) } }
}

extension MemberFigures {
  fileprivate init(
    _ member: Etcdserverpb_Member, at endpoint: Endpoint?, status: Result<Status, Unseen>
  ) {
    self.init(
      id: member.id, name: member.name, endpoint: endpoint?.description ?? "", status: status)
    isLearner = member.isLearner
  }
}

extension MemberFigures.Status {
  fileprivate init(
    _ response: Etcdserverpb_StatusResponse, _ list: Etcdserverpb_MemberListResponse?
  ) {
    self.init()
    isLearner = response.isLearner
    roles = list?.members.reduce(into: [UInt64: MemberFigures.Role]()) {
      $0[$1.id] = $1.isLearner ? .learner : .voter
    }
    cluster = response.header.clusterID
    version = response.version
    leader = response.leader
    term = response.raftTerm
    index = response.raftIndex
    appliedIndex = response.raftAppliedIndex
    revision = response.header.revision
    size = response.dbSize
    sizeInUse = response.dbSizeInUse
    errors = response.errors
  }
}
