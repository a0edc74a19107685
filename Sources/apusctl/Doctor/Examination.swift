// Asks the members for what a checkup judges.

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import EtcdAPI
import EtcdClient

struct Examination {
  let session: Session
  /// Between the two looks at each member's metrics.
  let interval: Duration
  let looksAtKeys: Bool

  /// For a member that may be down.
  private static let patience = Duration.seconds(2)

  func figures() async throws(CommandFailure) -> ClusterFigures {
    let client = session.client
    let list = try await reporting { () async throws(EtcdClientError) in
      try await client.memberList(linearizable: false).members.sorted { $0.name < $1.name }
    }
    let reached = await reachedMembers()
    let first = await look(list, reached)
    let start = ContinuousClock.now
    let keys = await keySample(first)
    let alarms = await alarms()
    try? await Task.sleep(for: interval - (ContinuousClock.now - start))
    var members = await look(list, reached)
    for index in members.indices { members[index].earlier = first[index].metrics }
    return ClusterFigures(
      members: members, alarms: alarms, keys: keys, time: WallClock.now.inSeconds,
      window: (ContinuousClock.now - start).inSeconds)
  }

  /// The members behind the endpoints that were given: from here, others may not be reachable where they say.
  private func reachedMembers() async -> [UInt64: Endpoint] {
    let client = session.client
    return await withTaskGroup(of: (UInt64, Endpoint)?.self) { group in
      for endpoint in session.endpoints {
        group.addTask {
          let status = try? await client.status(endpoint: endpoint, timeout: .after(Self.patience))
          return status.map { ($0.header.memberID, endpoint) }
        }
      }
      var reached: [UInt64: Endpoint] = [:]
      for await case let (id, endpoint)? in group { reached[id] = endpoint }
      return reached
    }
  }

  /// Asks all members at the same time, in the order of the list.
  private func look(
    _ members: [Etcdserverpb_Member], _ reached: [UInt64: Endpoint]
  ) async -> [MemberFigures] {
    let client = session.client
    return await withTaskGroup(of: (Int, MemberFigures).self) { group in
      for (index, member) in members.enumerated() {
        let endpoints =
          reached[member.id].map { [$0] } ?? member.clientUrls.compactMap { try? Endpoint($0) }
        group.addTask { (index, await Self.ask(member, at: endpoints, client)) }
      }
      var answers: [(Int, MemberFigures)] = []
      for await answer in group { answers.append(answer) }
      return answers.sorted { $0.0 < $1.0 }.map(\.1)
    }
  }

  /// - Parameter endpoints: all of the member; the first that answers counts.
  private static func ask(
    _ member: Etcdserverpb_Member, at endpoints: [Endpoint], _ client: EtcdClient
  ) async -> MemberFigures {
    var figures = MemberFigures(
      id: member.id, name: member.name, endpoint: endpoints.first?.description ?? "",
      status: .failure(Unseen("it has no client URL")))
    figures.isLearner = member.isLearner
    for endpoint in endpoints {
      let start = ContinuousClock.now
      do throws(EtcdClientError) {
        let status = try await client.status(endpoint: endpoint, timeout: .after(patience))
        var found = MemberFigures(
          id: member.id, name: member.name, endpoint: endpoint.description,
          status: .success(MemberFigures.Status(status)))
        found.isLearner = member.isLearner
        found.answerTime = (ContinuousClock.now - start).inSeconds
        await addMetrics(to: &found, endpoint, client)
        return found
      } catch {
        figures.status = .failure(Unseen(error.connectionError ?? error.message))
      }
    }
    return figures
  }

  private static func addMetrics(
    to figures: inout MemberFigures, _ endpoint: Endpoint, _ client: EtcdClient
  ) async {
    let sent = WallClock.now.inSeconds
    do throws(EtcdClientError) {
      let page = try await client.metrics(endpoint: endpoint, timeout: patience)
      figures.metrics = Metrics(text: page.text)
      figures.certificateEnd = page.certificateEnd
      figures.clockLead = page.date.flatMap {
        MemberFigures.clockLead(date: $0, sent: sent, received: WallClock.now.inSeconds)
      }
    } catch {
      figures.metricsFailure = error.message
    }
  }

  private func alarms() async -> Result<[ClusterFigures.Alarm], Unseen> {
    do throws(EtcdClientError) {
      let response = try await session.client.alarm(
        Etcdserverpb_AlarmRequest(), CallOptions(timeout: .after(Self.patience)))
      return .success(
        response.alarms.map {
          ClusterFigures.Alarm(member: $0.memberID, name: SimplePrinter.alarmName($0.alarm))
        })
    } catch {
      return .failure(Unseen(error.message))
    }
  }

  private func keySample(
    _ members: [MemberFigures]
  ) async -> Result<KeySample, Unseen> {
    guard looksAtKeys else { return .failure(Unseen("--keys=false")) }
    guard let member = members.first(where: { (try? $0.status.get()) != nil }) else {
      return .failure(Unseen("no member answers"))
    }
    return await KeySampler(client: session.client, member: member).sample()
  }
}

extension MemberFigures.Status {
  init(_ response: Etcdserverpb_StatusResponse) {
    self.init()
    version = response.version
    leader = response.leader
    term = response.raftTerm
    index = response.raftIndex
    appliedIndex = response.raftAppliedIndex
    revision = response.header.revision
    size = response.dbSize
    sizeInUse = response.dbSizeInUse
  }
}
