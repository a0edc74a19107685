import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusHTTP
import ApusIntegrity
import ApusPeerTransport
import StoreActor

/// The peer port's HTTP endpoints.
extension AutopilotWorld {
  /// Calls `completion` with the response, and again when the query's time is over.
  func send(
    _ query: PeerQuery, from sender: Machine,
    completion: @escaping (Result<PeerResponse, PeerError>) -> Void
  ) {
    guard let receiver = machines.first(where: { $0.url == query.url }),
      receiver.isListening || receiver.hasProxy
    else {
      return after(World.millisecond, in: sender) { completion(.failure(.connection("refused"))) }
    }
    let deadline = now + UInt64(query.timeout.wholeNanoseconds)
    after(deadline - now, in: sender) { completion(.failure(.timeout)) }
    send(from: sender, to: receiver) { [self] in
      let log = query.path == HistoryReport.path ? receiver.data?.entries : nil
      respond(to: query, at: receiver) { [self] response in
        send(from: receiver, to: sender) { [self] in
          if let log, sender.start != nil { sender.witnessedLogs.append(log) }
          if now < deadline { completion(.success(response)) }
        }
      }
    }
  }

  private func respond(
    to query: PeerQuery, at machine: Machine, _ reply: @escaping (PeerResponse) -> Void
  ) {
    guard let actors = machine.actors, let member = machine.member, let data = machine.data else {
      let report = query.path == Report.path ? machine.applicant?.report : nil
      return reply(report.map { PeerResponse(json: $0) } ?? PeerResponse(status: 503, text: ""))
    }
    switch query.path {
    case Report.path: reply(actors.autopilot.assumeIsolated { $0.respond(to: query.body) })
    case HistoryReport.path:
      reply(PeerResponse(json: actors.peerGuard.assumeIsolated { $0.report }))
    case "/version":
      reply(
        PeerResponse(json: [
          "etcdserver": "\(machine.release)",
          "etcdcluster": member.membership.versions.clusterVersion ?? "not_decided",
        ]))
    case "/members":
      let headers = [
        HTTPField("X-Etcd-Cluster-ID", data.cluster.hex), HTTPField(PeerState.originHeader, "0"),
      ]
      let list = member.membership.members.map { $0.encodedJSON() }.joined(
        separator: Bytes(",".utf8))
      reply(
        PeerResponse(
          status: 200, headers: HTTP1Headers(headers),
          body: Bytes("[".utf8) + Bytes(list) + Bytes("]".utf8)))
    default:
      machine.process?.run {
        await actors.damage.respond(path: query.path, body: query.body)
      } then: {
        reply(try $0.get())
      }
    }
  }
}
