// Requests usage reports from one member or from all.

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import ApusUsage
import EtcdClient

struct UsageQuery {
  let session: Session
  let timeout: Duration

  /// The report of any member at the given endpoints that has the service.
  func report(_ request: UsageRequest) async throws(CommandFailure) -> UsageReport {
    do throws(EtcdClientError) { return try await report(request, at: nil) } catch {
      guard error.code == .unimplemented else { throw CommandFailure(error) }
    }
    for endpoint in session.endpoints {
      do throws(EtcdClientError) { return try await report(request, at: endpoint) } catch {
        guard error.code == .unimplemented || error.isOutage else { throw CommandFailure(error) }
      }
    }
    throw CommandFailure(
      CommandFailure.Code.error,
      "etcd has neither usage reports nor quotas; name an Apus member in --endpoints")
  }

  func report(_ request: UsageRequest, at endpoint: Endpoint?) async throws(EtcdClientError)
    -> UsageReport
  {
    let response = try await session.client.rawCall(
      .usage, UsageMessage.encode(request.json), endpoint: endpoint, timeout: timeout)
    guard let report = UsageMessage.decode(response).flatMap(UsageReport.init(json:)) else {
      throw EtcdClientError(.internal, "the usage report cannot be decoded")
    }
    return report
  }

  /// Nil if the member does not report them, like etcd.
  func slowRequests(of member: MemberFigures) async -> [SlowRequest]? {
    let response = try? await session.client.rawCall(
      .usage, UsageMessage.encode(["view": .string(SlowRequest.view)]),
      endpoint: Endpoint(member.endpoint), timeout: timeout)
    return response.flatMap(UsageMessage.decode).flatMap(SlowRequest.requests)
  }

  /// The sum of the members' load, and the members that it lacks.
  func load(_ request: UsageRequest, of members: [MemberFigures]) async
    -> (report: UsageReport, missing: [(member: MemberFigures, error: EtcdClientError)])
  {
    // A row that is small at each member may still be large in the sum.
    let wider = UsageRequest(
      request.view, prefix: request.prefix, limit: min(4 * request.limit, UsageRequest.rowsMax))
    let calls = members.map { member in
      Task { () -> Result<UsageReport, EtcdClientError> in
        guard member.answer != nil else {
          return .failure(EtcdClientError(.unavailable, "it does not answer"))
        }
        do throws(EtcdClientError) {
          return .success(try await report(wider, at: try Endpoint(member.endpoint)))
        } catch {
          return .failure(error)
        }
      }
    }
    var reports: [UsageReport] = []
    var missing: [(member: MemberFigures, error: EtcdClientError)] = []
    for (member, call) in zip(members, calls) {
      switch await call.value {
      case .success(let report): reports.append(report)
      case .failure(let error): missing.append((member, error))
      }
    }
    return (UsageReport(summing: reports, for: request), missing)
  }

  /// The lines below the table of `top`. There are none if no member reports any load.
  func busiest(of members: [MemberFigures]) async -> [String] {
    var (prefixes, missing) = await load(UsageRequest(.load, limit: 10), of: members)
    guard !prefixes.rows.isEmpty else { return [] }
    for _ in 0..<UsageReport.descentsMax {
      guard let prefix = prefixes.dominantPrefix else { break }
      let level = await load(UsageRequest(.load, prefix: prefix, limit: 10), of: members).report
      if level.isScattered { break }
      prefixes = level
    }
    let clients = await load(UsageRequest(.clients, limit: 10), of: members).report
    let names = missing.map(\.member.name).joined(separator: ", ").printable
    let without = missing.isEmpty ? "" : ", without \(names)"
    return ["Busiest in the last minute\(without):"]
      + prefixes.highlights.map { "  prefix \($0)" } + clients.highlights.map { "  client \($0)" }
  }
}
