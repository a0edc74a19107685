// Collects the figures that a checkup judges.

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import ApusUsage
import EtcdClient

struct Examination {
  let session: Session
  /// Between the two scrapes of each member's metrics.
  let interval: Duration
  let looksAtKeys: Bool

  func figures() async throws(CommandFailure) -> ClusterFigures {
    let probe = ClusterProbe(session: session, timeout: .seconds(2))
    let first = try await probe.survey()
    let start = ContinuousClock.now
    let keys = await keySample(first.members)
    try? await Task.sleep(for: interval - (ContinuousClock.now - start))
    let second = try await probe.survey(after: first)
    var figures = ClusterFigures(
      members: second.members.map { $0.compared(with: first.members) }, keys: keys,
      time: WallClock.now.inSeconds, window: (ContinuousClock.now - start).inSeconds)
    figures.endpoints = second.endpoints
    for (index, member) in figures.members.enumerated()
    where member.answer == nil && figures.isRunning(member) {
      figures.members[index].relayedMetrics = await probe.relayedMetrics(of: member, in: second)
    }
    guard looksAtKeys else { return figures }
    let query = UsageQuery(session: session, timeout: probe.timeout)
    for (index, member) in figures.members.enumerated() where member.answer != nil {
      figures.members[index].slowRequests = await query.slowRequests(of: member)
    }
    return figures
  }

  private func keySample(_ members: [MemberFigures]) async -> Result<KeySample, Unseen> {
    guard looksAtKeys else { return .failure(Unseen("--keys=false")) }
    guard let member = members.first(where: { $0.answer != nil }) else {
      return .failure(Unseen("no member answers"))
    }
    let query = UsageQuery(session: session, timeout: session.commandTimeout)
    let (writes, missing) = await query.load(UsageRequest(.writes, limit: 50), of: members)
    let reporter = members.first { member in !missing.contains { $0.member.id == member.id } }
    var space: UsageReport?
    if let reporter {
      space = try? await query.report(
        UsageRequest(.largest, limit: 3), at: Endpoint(reporter.endpoint))
    }
    if let space, !missing.contains(where: { $0.error.code == .unimplemented }) {
      return .success(KeySample(space: space, writes: writes))
    }
    // etcd does not report its load, but the history shows the writes of all members.
    return await KeySampler(client: session.client, member: member).sample().map { sample in
      var sample = sample
      sample.largestPrefixes = space?.highlights ?? []
      return sample
    }
  }
}
