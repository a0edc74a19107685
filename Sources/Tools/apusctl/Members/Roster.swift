// The members as their leader lists them, for `member verify` and `member replace`.

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient

/// A condition that may pass, so that a command looks again instead of failing.
struct NotYet: Error {
  let reason: String

  init(_ reason: String) { self.reason = reason }
}

struct Roster {
  /// A member that answers.
  struct Contact: Sendable {
    let endpoint: Endpoint
    let status: Etcdserverpb_StatusResponse

    var id: UInt64 { status.header.memberID }
    var options: CallOptions { CallOptions(endpoint: endpoint) }
  }

  let members: [Etcdserverpb_Member]
  let leader: Contact
  let contacts: [Contact]
  /// Why the endpoints that can be reached cannot be used.
  let faults: [String: String]

  var voters: [Etcdserverpb_Member] { members.filter { !$0.isLearner } }

  func member(_ name: String) throws -> Etcdserverpb_Member {
    if let member = try members.find(name) { return member }
    // A member has no name until it has started.
    if let unnamed = members.first(where: \.name.isEmpty) {
      throw NotYet(
        "no member is named \(name), and member \(unnamed.label) has not started or is catching up")
    }
    throw CommandFailure.badArguments("no member is named \(name); there are \(members.labels)")
  }

  func contact(_ member: Etcdserverpb_Member) throws(NotYet) -> Contact {
    guard let contact = contacts.first(where: { $0.id == member.id }) else {
      if let fault = member.endpoints.compactMap({ faults[$0.description] }).first {
        throw NotYet("\(member.label) cannot be used: \(fault)")
      }
      throw NotYet(
        "\(member.label) does not answer at \(member.clientUrls.joined(separator: ", ")); if it has "
          + "another address from here, add that to --endpoints")
    }
    return contact
  }

  /// Whether it answers, follows the leader, and has applied what etcd requires to accept writes.
  func isHealthy(_ member: Etcdserverpb_Member) -> Bool {
    guard let status = try? contact(member).status else { return false }
    return status.leader == leader.id && status.raftAppliedIndex + 5000 >= leader.status.raftIndex
  }
}

/// Looks at the cluster again and again until a command has finished.
final class RosterLoop {
  private static let pause: Duration = .milliseconds(300)
  private static let reportInterval: Duration = .seconds(3)

  private let session: Session
  /// The last list. It leads to the cluster when the given endpoint has been removed.
  private var known: Etcdserverpb_MemberListResponse?
  private var faults: [String: String] = [:]

  init(_ session: Session) { self.session = session }

  /// Calls `step` until it returns true. It may throw ``NotYet``.
  ///
  /// - Parameter patience: how long one step may be held up.
  func run(patience: Duration, _ step: (Roster) async throws -> Bool) async throws(CommandFailure) {
    var (deadline, reportDue) = (Instant.now + patience, Instant.zero)
    while true {
      let reason: String
      do {
        if try await step(observe()) { return }
        deadline = Instant.now + patience
        continue
      } catch let error as NotYet {
        reason = error.reason
      } catch let error as EtcdClientError {
        guard known != nil, error.mayPass else {
          throw CommandFailure(error, code: CommandFailure.Code.badConnection)
        }
        reason = error.message
      } catch {
        throw error as? CommandFailure ?? CommandFailure(CommandFailure.Code.error, "\(error)")
      }
      guard Instant.now < deadline else {
        throw CommandFailure(CommandFailure.Code.badConnection, "gave up waiting: \(reason)")
      }
      if Instant.now >= reportDue {
        session.console.printError("Waiting: \(reason)")
        reportDue = Instant.now + Self.reportInterval
      }
      try? await Task.sleep(for: Self.pause)
    }
  }

  private func observe() async throws -> Roster {
    let previous = try await lastList()
    let advertised = previous.members.flatMap(\.endpoints)
    // A given endpoint may be a load balancer, so it counts only where a member's own URL fails.
    var contacts = try await ask(advertised)
    if previous.members.contains(where: { member in !contacts.contains { $0.id == member.id } }) {
      contacts += try await ask(
        session.endpoints.filter { !advertised.map(\.address).contains($0.address) })
    }
    contacts.removeAll { $0.status.header.clusterID != previous.header.clusterID }
    // A member that was forced into a cluster of its own has the same cluster ID, and leads too.
    let voters = previous.members.filter { !$0.isLearner }.map(\.id)
    func followers(of leader: Roster.Contact) -> Int {
      contacts.count { voters.contains($0.id) && $0.status.leader == leader.id }
    }
    let leaders = contacts.filter { $0.status.leader == $0.id && followers(of: $0) > 0 }
    guard let leader = leaders.max(by: { followers(of: $0) < followers(of: $1) }) else {
      throw NotYet((["no leader answers"] + faults.values.sorted()).joined(separator: "; "))
    }
    let list = try await session.client.memberList(leader.options)
    known = list
    return Roster(
      members: list.members.sorted { $0.name < $1.name }, leader: leader, contacts: contacts,
      faults: faults)
  }

  private func lastList() async throws -> Etcdserverpb_MemberListResponse {
    if let known { return known }
    let given = try await ask(session.endpoints)
    let contact = given.first { !$0.status.isLearner } ?? given.first
    do {
      let list = try await session.client.memberList(
        linearizable: false, contact?.options ?? CallOptions())
      known = list
      return list
    } catch {
      guard contact?.status.isLearner == true, !error.lacksPermission else { throw error }
      throw CommandFailure.badArguments(
        "a learner cannot list the members; add a voter to --endpoints")
    }
  }

  /// The members that answer, in the order of their endpoints.
  private func ask(_ endpoints: [Endpoint]) async throws -> [Roster.Contact] {
    let (client, timeout) = (session.client, session.commandTimeout / 2)
    let calls = endpoints.map { endpoint in
      Task { try await client.status(endpoint: endpoint, timeout: .after(timeout)) }
    }
    var contacts: [Roster.Contact] = []
    for (endpoint, call) in zip(endpoints, calls) {
      faults[endpoint.description] = nil
      do {
        contacts.append(.init(endpoint: endpoint, status: try await call.value))
      } catch let error as EtcdClientError {
        // From 3.6 on, etcd refuses a status to callers who lack the permission.
        if error.lacksPermission { throw error }
        faults[endpoint.description] = error.fault(of: endpoint)
      }
    }
    return contacts
  }
}

extension EtcdClientError {
  /// Nil unless the error shows a wrong setting.
  fileprivate func fault(of endpoint: Endpoint) -> String? {
    let reason = connectionError ?? message
    if reason.contains("tls: ") || reason.contains("x509: ") {
      return "the TLS handshake with \(endpoint) fails: \(reason)"
    }
    guard message.hasSuffix("invalid auth token") else { return nil }
    return
      "\(endpoint) refuses the cluster's tokens; give all members the same --auth-token and keys"
  }

  /// etcd begins some of these messages with "auth:" instead of "etcdserver:".
  var lacksPermission: Bool {
    message.hasSuffix("user name is empty") || message.hasSuffix("permission denied") && !isOutage
  }

  /// An election, a compaction or an earlier attempt may have overtaken the last look.
  fileprivate var mayPass: Bool {
    if lacksPermission { return false }
    return isOutage
      || [.failedPrecondition, .outOfRange, .notFound, .unknown, .cancelled].contains(code)
  }
}

extension Etcdserverpb_Member {
  var label: String { name.isEmpty ? id.hex : name.printable }
}

extension [Etcdserverpb_Member] {
  var labels: String { map(\.label).joined(separator: ", ") }

  /// - Parameter name: a member's name, or its ID in hex.
  func find(_ name: String) throws(CommandFailure) -> Etcdserverpb_Member? {
    let found = filter { !name.isEmpty && $0.name == name || $0.label == name || $0.id.hex == name }
    guard found.count < 2 else {
      throw .badArguments(
        "several members are named \(name); give one of their IDs: "
          + found.map(\.id.hex).joined(separator: ", "))
    }
    return found.first
  }
}
